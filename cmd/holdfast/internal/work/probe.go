package work

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

var (
	errStarting = errors.New("the worker is starting")
	errStopping = errors.New("the worker is stopping")
)

// A probe answers /readyz and /livez. It is safe for concurrent use.
type probe struct {
	log func(format string, args ...any)

	mu      sync.Mutex
	problem error // as the worker has last reported it
	checks  []func() error
}

func newProbe(log func(string, ...any)) *probe { return &probe{log: log, problem: errStarting} }

// require adds a condition of readiness, which must not block. The latest one that fails gives the cause.
func (p *probe) require(check func() error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.checks = append(p.checks, check)
}

// noteReady is the worker's OnReady.
func (p *probe) noteReady(cause error) {
	p.mu.Lock()
	previous := p.problem
	p.problem = cause
	p.mu.Unlock()
	if cause != nil {
		p.log("Warning: cannot take jobs: %s", cause.Error())
	} else if !errors.Is(previous, errStarting) {
		p.log("Taking jobs again.")
	}
}

func (p *probe) checkReady() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	cause := p.problem
	for _, check := range p.checks {
		cause = cmp.Or(check(), cause)
	}
	return cause
}

// checkLive fails only if a restart would help.
func (p *probe) checkLive() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if errors.Is(p.problem, worker.ErrAbandoned) {
		return p.problem
	}
	return nil
}

// listen serves HTTP on an address until the server is closed.
func (p *probe) listen(ctx context.Context, address string) (*http.Server, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--health-listen: %w; give a free HOST:PORT or :PORT", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /readyz", serveCheck(p.checkReady))
	mux.Handle("GET /livez", serveCheck(p.checkLive))
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			p.log("Warning: --health-listen: %s", err.Error())
		}
	}()
	p.log("Serving /readyz and /livez on http://%s", listener.Addr())
	return server, nil
}

func serveCheck(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, natsclient.Printable(err.Error()), http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, "ok") // the client has left
	}
}
