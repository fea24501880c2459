package console

import (
	"context"
	"net/http"

	"go.uber.org/zap"
)

type userKey struct{}

// WithUser returns the context of a request whose user a trusted proxy has named.
func WithUser(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, userKey{}, name)
}

func userOf(ctx context.Context) string {
	name, _ := ctx.Value(userKey{}).(string)
	return name
}

// logAction logs an action with its user and its error.
func (a *api) logAction(r *http.Request, action string, t target, err error, details ...zap.Field) {
	fields := []zap.Field{zap.String("action", action), zap.String("account", t.Account), zap.String("stream", t.Stream)}
	if user := userOf(r.Context()); user != "" {
		fields = append(fields, zap.String("user", user))
	}
	a.log.Info("console action", append(append(fields, details...), zap.String("client", r.RemoteAddr), zap.Error(err))...)
}
