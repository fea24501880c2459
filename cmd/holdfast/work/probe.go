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
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

const (
	// predecessorTimeout bounds the request to the process that has the probes' address.
	predecessorTimeout = 2 * time.Second
	listenPause        = 100 * time.Millisecond
)

var (
	errStarting = errors.New("the worker is starting")
	errStopping = errors.New("the worker is stopping")
)

// A probe serves /readyz and /livez. It is safe for concurrent use.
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

// listen serves HTTP on an address until stop is called. If a worker that is stopping still has the address, it takes the
// address over once that is free.
func (p *probe) listen(ctx context.Context, address string) (stop func(), err error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	stopping := errors.Is(err, syscall.EADDRINUSE) && isAboutToBeFree(ctx, address)
	if err != nil && !stopping { // a worker may have exited meanwhile
		listener, err = new(net.ListenConfig).Listen(ctx, "tcp", address)
	}
	switch {
	case err == nil:
		p.log("Serving /readyz and /livez on http://%s", listener.Addr())
	case stopping:
		p.log("A worker that is stopping still has --health-listen %s; the probes start when it has exited.", address)
	default:
		return nil, fmt.Errorf("--health-listen: %w; give a free HOST:PORT or :PORT", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /readyz", natsclient.ServeCheck(p.checkReady, "ok"))
	mux.Handle("GET /livez", natsclient.ServeCheck(p.checkLive, "ok"))
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		if listener == nil {
			listener = p.awaitAddress(ctx, address)
			if listener == nil {
				return
			}
		}
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			p.log("Warning: --health-listen: %s", err.Error())
		}
	}()
	return func() {
		cancel()
		_ = server.Close() // the process exits
	}, nil
}

// isAboutToBeFree reports whether an address belongs to a worker that is stopping.
func isAboutToBeFree(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, predecessorTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/readyz", http.NoBody)
	if err != nil {
		return false
	}
	reply, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return false
	}
	defer func() { _ = reply.Body.Close() }() // it was only read
	text, _ := io.ReadAll(io.LimitReader(reply.Body, int64(len(errStopping.Error()))))
	return string(text) == errStopping.Error()
}

// awaitAddress listens on an address once it is free. It returns nil if ctx ends first.
func (p *probe) awaitAddress(ctx context.Context, address string) net.Listener {
	for {
		if !transport.Sleep(ctx, listenPause) {
			return nil
		}
		if listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address); err == nil {
			p.log("Serving /readyz and /livez on http://%s", listener.Addr())
			return listener
		}
	}
}
