package natsclient

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"

	"github.com/alecthomas/kong"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// InputMapper returns the parser of a Verbatim with the tag type:"input", for which a dash stands for standard input.
func InputMapper(stdin io.Reader) kong.MapperFunc {
	return func(ctx *kong.DecodeContext, target reflect.Value) error {
		var value Verbatim
		err := value.Decode(ctx)
		if err == nil && value.Text == "-" {
			value.Text, err = readValue(stdin)
		}
		target.Set(reflect.ValueOf(value))
		return err
	}
}

func readValue(stdin io.Reader) (string, error) {
	value, err := io.ReadAll(io.LimitReader(stdin, jsapi.MaxJobValue+1))
	switch {
	case err != nil:
		return "", fmt.Errorf("reading standard input: %w", err)
	case len(value) == 0: // as after a failed command in a pipeline; a signal or an answer cannot be corrected
		return "", fmt.Errorf("standard input is empty; give %q for an empty value", "")
	case len(value) > jsapi.MaxJobValue:
		return "", fmt.Errorf("standard input has more than %d bytes; store large data elsewhere", jsapi.MaxJobValue)
	}
	return string(DecodeJSON(value)), nil
}

// DecodeJSON returns JSON that was saved with a byte order mark as plain UTF-8, which is all that workers can parse. Any
// other payload keeps every byte.
func DecodeJSON(payload []byte) []byte {
	if text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), payload); err == nil && json.Valid(text) {
		return text
	}
	return payload
}
