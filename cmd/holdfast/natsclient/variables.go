package natsclient

import (
	"errors"
	"fmt"
	"os"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// Other NATS programs read these variables too.
const (
	domainVariable   = "NATS_JS_DOMAIN"
	inboxVariable    = "NATS_INBOX_PREFIX"
	tlsFirstVariable = "NATS_TLS_FIRST"
)

// blameVariable names the variable that may have caused an error, because it may be meant for another program.
func (f *Flags) blameVariable(err error, connected bool) error {
	var name string
	switch {
	case !connected && f.TLSFirst && !transport.IsUnreachable(err):
		name = tlsFirstVariable
	case (IsUnanswered(err) || errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrPermissionViolation)) &&
		f.Domain != "" && f.Domain == os.Getenv(domainVariable):
		name = domainVariable
	case (errors.Is(err, nats.ErrPermissionViolation) || errors.Is(err, nats.ErrBadSubject)) &&
		f.InboxPrefix == os.Getenv(inboxVariable):
		name = inboxVariable
	}
	if os.Getenv(name) == "" {
		return err
	}
	return fmt.Errorf("%w (%s is set)", err, name)
}
