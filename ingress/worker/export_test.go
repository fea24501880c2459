package worker

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

var LogText = logText

// RunAbandoningAfter is Run with less patience for handlers that do not stop.
func RunAbandoningAfter(ctx context.Context, wait time.Duration, nc *nats.Conn, cfg Config, handle Handler) error {
	w, err := newWorker(nc, cfg, handle)
	if err != nil {
		return err
	}
	w.abandonAfter = wait
	return w.serve(ctx, w.runJobs)
}
