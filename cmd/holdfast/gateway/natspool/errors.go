package natspool

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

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
func IsTemporary(err error) bool {
	return errors.Is(err, ErrUnavailable) || jsapi.IsCode(err, jsapi.CodeClusterNotAvail) ||
		jsapi.IsCode(err, jsapi.CodeStreamTooManyRequests) || jsapi.IsCode(err, jsapi.CodeInsufficientResources)
}

// leavesDoubt reports whether a failed try may have taken effect.
func leavesDoubt(err error) bool {
	neverArrived := errors.Is(err, errNotConnected) || errors.Is(err, errNoResponders)
	return IsTemporary(err) && !neverArrived
}

// unconfirmed keeps only the text of its cause, which would otherwise pass for a definite failure.
func unconfirmed(cause error) error { return fmt.Errorf("%w (%s)", ErrUnconfirmed, cause.Error()) }

// isLoginError compares texts, because the errors of a first connect are not wrapped.
func isLoginError(err error) bool {
	text := strings.ToLower(err.Error())
	return slices.ContainsFunc([]string{
		nats.AUTHORIZATION_ERR, "authentication expired", "authentication revoked", "maximum control line exceeded",
	}, func(phrase string) bool { return strings.Contains(text, phrase) })
}

func invalidRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}
