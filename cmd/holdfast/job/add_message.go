package job

import (
	"encoding/base64"
	"encoding/json"
	"fmt"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// messageFlag reads the two arguments of --message. It is the value of the job's header.
type messageFlag string

// Decode implements kong.MapperValue.
func (m *messageFlag) Decode(ctx *kong.DecodeContext) error {
	topic, err := ctx.Scan.PopValue("topic")
	if err != nil {
		return err
	}
	value := ctx.Scan.Pop() // it may begin with a minus
	switch {
	case *m != "":
		return fmt.Errorf("a job takes one message; run the command again for the one to %.64q", topic.String())
	case !steps.ValidName(topic.String()):
		return fmt.Errorf("%.64q is not a topic; give one without spaces, and then the JSON", topic.String())
	case value.IsEOL() || !json.Valid([]byte(value.String())):
		return fmt.Errorf(`the topic %.64q needs JSON as the next argument, such as '{"disk":"full"}'`, topic.String())
	}
	encoded := base64.StdEncoding.EncodeToString([]byte(value.String()))
	*m = messageFlag(topic.String() + " " + jsapi.MessageInBase64 + encoded)
	return nil
}
