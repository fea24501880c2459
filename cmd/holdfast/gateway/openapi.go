package gateway

import (
	"context"
	_ "embed" // for the OpenAPI file
	"encoding/json"
	"net/http"

	"go.yaml.in/yaml/v3"
)

//go:embed openapi.yaml
var openAPIFile []byte

func convertOpenAPI() ([]byte, error) {
	var document map[string]any
	if err := yaml.Unmarshal(openAPIFile, &document); err != nil {
		return nil, err
	}
	return json.Marshal(document)
}

func (x *exchange) serveOpenAPI(context.Context) error {
	document, err := x.openAPI()
	if err == nil {
		x.reply(http.StatusOK, "application/json", document)
	}
	return err
}
