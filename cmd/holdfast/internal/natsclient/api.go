package natsclient

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/internal/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Decode reads a reply of the JetStream API. Its error is returned as a *jsapi.Error.
func Decode(data []byte, reply any) error { return jobclient.DecodeReply(data, reply) }

// HasCode reports whether err is an API error with this code.
func HasCode(err error, code jsapi.ErrCode) bool { return jsapi.IsCode(err, code) }

// CheckName rejects a name of a stream, consumer or domain that is neither empty nor valid.
func CheckName(what, name string) error {
	if name == "" || jsapi.ValidName(name) && len(name) <= jsapi.MaxNameLen {
		return nil
	}
	return fmt.Errorf(`%s: %.300q is not a name; give up to %d bytes without spaces or any of . * > / \`,
		what, name, jsapi.MaxNameLen)
}
