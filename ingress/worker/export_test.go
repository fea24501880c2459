package worker

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

var LogText = logText

// RunAbandoningAfter is Run with less patience for handlers that do not stop.
func RunAbandoningAfter(ctx context.Context, wait time.Duration, nc *nats.Conn, cfg Config, handle Handler) error {
	w, err := borrow(nc, cfg, handle)
	if err != nil {
		return err
	}
	w.settings.AbandonAfter = wait
	return w.serve(ctx)
}
