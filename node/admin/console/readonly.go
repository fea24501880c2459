package console

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

type readOnlyKey struct{}

// WithReadOnly returns the context of a request that must change nothing.
func WithReadOnly(ctx context.Context) context.Context {
	return context.WithValue(ctx, readOnlyKey{}, true)
}

func isReadOnly(ctx context.Context) bool { return ctx.Value(readOnlyKey{}) != nil }

func errReadOnly() error {
	return fail(http.StatusForbidden, "this token is read-only, so nothing was done; sign in with the admin token")
}

// readOnlyGuard is the Backend that the endpoints use. For a read-only request it passes on only calls that read, so that
// even a GET endpoint with an effect could not change a queue.
type readOnlyGuard struct{ Backend }

// Request implements Backend.
func (g readOnlyGuard) Request(ctx context.Context, account, subject string, body []byte) ([]byte, error) {
	reads := []jsapi.Verb{
		jsapi.VerbStreamMsgGet, jsapi.VerbJobInfo, jsapi.VerbJobList, jsapi.VerbJobStats, jsapi.VerbJobWorkers,
		jsapi.VerbJobSearch,
	}
	requested := func(verb jsapi.Verb) bool { return strings.HasPrefix(subject, verb.String()+".") }
	if isReadOnly(ctx) && !slices.ContainsFunc(reads, requested) {
		return nil, errReadOnly()
	}
	return g.Backend.Request(ctx, account, subject, body)
}

// Publish implements Backend.
func (g readOnlyGuard) Publish(ctx context.Context, account string, m *ports.Msg) ([]byte, error) {
	if isReadOnly(ctx) {
		return nil, errReadOnly()
	}
	return g.Backend.Publish(ctx, account, m)
}
