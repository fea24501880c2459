package natsclient

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Decode reads a reply of the JetStream API. Its error is returned as a *jsapi.Error.
func Decode(data []byte, reply any) error {
	var status jsapi.Response
	if err := errors.Join(json.Unmarshal(data, &status), json.Unmarshal(data, reply)); err != nil {
		return fmt.Errorf("the reply %.100q is not one of the JetStream API: %w", data, err)
	}
	if status.Error != nil {
		return status.Error
	}
	return nil
}

// HasCode reports whether err is an API error with this code.
func HasCode(err error, code jsapi.ErrCode) bool {
	e, ok := errors.AsType[*jsapi.Error](err)
	return ok && e.ErrCode == code
}

// CheckName rejects a name of a stream, consumer or domain that is neither empty nor valid.
func CheckName(what, name string) error {
	if name == "" || jsapi.ValidName(name) && len(name) <= jsapi.MaxNameLen {
		return nil
	}
	return fmt.Errorf(`%s: %.300q is not a name; give up to %d bytes without spaces or any of . * > / \`,
		what, name, jsapi.MaxNameLen)
}
