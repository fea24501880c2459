package gateway

import (
	"bytes"
	"encoding/json"
	"io"
	"mime"
	"mime/multipart"
	"net/url"
	"strings"
)

// findField returns a field of the body, which is JSON or a form, or "".
func (x *exchange) findField(path string) string {
	if value := findJSONField(x.body, path); value != "" || json.Valid(x.body) {
		return value
	}
	switch mediaType, parameters, _ := mime.ParseMediaType(x.request.Header.Get("Content-Type")); mediaType {
	case "application/x-www-form-urlencoded":
		form, _ := url.ParseQuery(string(x.body)) // it skips the malformed fields
		return form.Get(path)
	case "multipart/form-data":
		return findPart(multipart.NewReader(bytes.NewReader(x.body), parameters["boundary"]), path)
	}
	return ""
}

func findPart(parts *multipart.Reader, name string) string {
	for {
		part, err := parts.NextPart()
		if err != nil {
			return ""
		}
		if part.FormName() != name {
			continue
		}
		value, err := io.ReadAll(part)
		if err != nil {
			return ""
		}
		return string(value)
	}
}

// findJSONField returns the string or number at a path such as "data.id", or "".
func findJSONField(value []byte, path string) string {
	const maxDepth = 8
	for _, name := range strings.SplitN(path, ".", maxDepth) {
		var object map[string]json.RawMessage
		if json.Unmarshal(value, &object) != nil {
			return ""
		}
		value = object[name]
	}
	var text string
	if json.Unmarshal(value, &text) != nil && json.Unmarshal(value, new(json.Number)) == nil {
		return string(value)
	}
	return text
}
