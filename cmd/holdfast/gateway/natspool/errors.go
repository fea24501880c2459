package natspool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// An error of this package wraps one of these, a *jsapi.Error, or that of a context. Its text has no address or credential.
var (
	ErrLogin       = errors.New("NATS needs a valid login; send its user and password as Basic, or its token as Bearer")
	ErrDenied      = errors.New("permission denied")
	ErrBusy        = errors.New("too many logins are in use")
	ErrNoQueue     = errors.New("unknown queue")
	ErrUnavailable = errors.New("the cluster is unavailable")
	ErrUnconfirmed = errors.New("the cluster did not confirm the request, which may or may not have taken effect")
)

// These are the temporary failures of one try.
var (
	errNotConnected = fmt.Errorf("%w: the gateway has no connection to NATS", ErrUnavailable)
	errNoResponders = fmt.Errorf("%w: no node serves the request", ErrUnavailable)
	errNoReply      = fmt.Errorf("%w: there was no reply", ErrUnavailable)
)

// IsTemporary reports whether a request may succeed if it is repeated.
func IsTemporary(err error) bool { return errors.Is(err, ErrUnavailable) || jsapi.IsTemporary(err) }

// explain translates an error of the package transport, whose text may have addresses, or the reply of another service.
func (s *Session) explain(err error, subject string) error {
	err = natsclient.CauseOf(err)
	switch _, fromServer := errors.AsType[*jsapi.Error](err); {
	case fromServer, errors.Is(err, errUnserved):
		return err
	case errors.Is(err, transport.ErrPermission):
		return fmt.Errorf("%w: the NATS user may not publish to %s", ErrDenied, subject)
	case errors.Is(err, nats.ErrMaxPayload), errors.As(err, new(transport.JobTooLargeError)):
		return jsapi.WithText(jsapi.CodeStreamMessageExceedsMaximum, fmt.Sprintf(
			"with its headers, the message exceeds the max_payload of %d bytes; store large data elsewhere",
			s.conn.MaxPayload()))
	case errors.Is(err, transport.ErrNoQueue):
		return fmt.Errorf("something other than a job queue takes the subject %s", subject)
	case errors.Is(err, transport.ErrDisconnected), errors.Is(err, nats.ErrConnectionClosed):
		return cmp.Or(context.Cause(s.ctx), errNotConnected)
	case errors.Is(err, nats.ErrNoResponders):
		return errNoResponders
	}
	return errNoReply
}

// leavesDoubt reports whether a failed try may have taken effect.
func leavesDoubt(err error) bool {
	neverArrived := errors.Is(err, errNotConnected) || errors.Is(err, errNoResponders)
	return IsTemporary(err) && !neverArrived
}

// unconfirmed keeps only the text of its cause, which would otherwise pass for a definite failure.
func unconfirmed(cause error) error { return fmt.Errorf("%w (%s)", ErrUnconfirmed, cause.Error()) }

// isLoginError also covers a login that is too long for NATS.
func isLoginError(err error) bool {
	return transport.IsLoginFailure(err) || strings.Contains(strings.ToLower(err.Error()), "maximum control line exceeded")
}

func invalidRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}
