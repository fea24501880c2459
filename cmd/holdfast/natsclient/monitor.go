package natsclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

// ServeMonitor serves /healthz and /metrics on the address of --listen, until stop is called.
func ServeMonitor(
	ctx context.Context, address string, log *Logger, check func() error, metrics http.HandlerFunc,
) (stop func(), err error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w; give a free HOST:PORT", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /healthz", ServeCheck(check, "ok\n"))
	mux.Handle("GET /metrics", metrics)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 5 * time.Minute}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Warn("--listen: " + err.Error())
		}
	}()
	log.Line("Serving /healthz and /metrics on http://%s", listener.Addr())
	return func() { _ = server.Close() }, nil // the process is about to exit
}

// ServeCheck replies 503 with the error of a check, or else 200 with a text.
func ServeCheck(check func() error, healthy string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, Printable(err.Error()), http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, healthy) // the client has left
	}
}
