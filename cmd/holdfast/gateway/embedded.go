package gateway

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// Embedded is the gateway of "holdfast dev", which shares the console's port.
type Embedded struct {
	secrets signedlink.Secrets
	running atomic.Pointer[gateway]
}

// NewEmbedded reads the secrets of links, if there are any.
func NewEmbedded(secretFile string) (*Embedded, error) {
	secrets, err := signedlink.LoadSecrets(secretFile)
	return &Embedded{secrets: secrets}, err
}

// Wrap adds the routes below /v1/ to a handler.
func (e *Embedded) Wrap(others http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch g := e.running.Load(); {
		case !strings.HasPrefix(r.URL.Path, "/v1/"):
			others.ServeHTTP(w, r)
		case g == nil:
			(&exchange{writer: w, request: r}).replyProblem(problemOf(natspool.ErrUnavailable))
		default:
			g.ServeHTTP(w, r)
		}
	})
}

// Start makes the routes use a server, until the returned function is called.
func (e *Embedded) Start(env *shell.Env, server string) (stop func()) {
	connection := natsclient.ServiceFlags{Server: server, Timeout: 10 * time.Second}
	g := newGateway(env, &Command{Limits: embeddedLimits, Connection: connection}, e.secrets)
	e.running.Store(g)
	return g.close
}
