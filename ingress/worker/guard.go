package worker

import (
	"context"
	"fmt"
	"time"
)

const (
	// stopMargin is the most time that a handler gets to return before a lease ends that cannot be renewed.
	stopMargin = 10 * time.Second
	// electionTime is how long a job continues without renewals, whatever its ack_wait, while a server answers pings.
	electionTime = 15 * time.Second
	// minPingWait keeps a busy machine from looking like a lost network.
	minPingWait = time.Second
)

var errNotRenewed = fmt.Errorf("%w, because the server has confirmed no renewal", ErrLeaseLost)

// guard calls stop shortly before the lease can end without renewals. It returns then, or when ctx ends.
//
// The worker cannot tell whether it is cut off, and the lease runs out, or the cluster is down, and it does not. It
// assumes the first, except that an election may take longer than a short ack_wait.
func (l *lease) guard(ctx context.Context, stop context.CancelCauseFunc) {
	for {
		ackWait, renewed := l.w.consumer.Load().AckWait, l.renewed.Load()
		left := ackWait - min(ackWait/3, stopMargin) - time.Since(*renewed)
		if left <= 0 {
			electing := time.Since(*renewed) < electionTime && l.w.ping(ctx, max(ackWait/4, minPingWait))
			if !electing && l.renewed.Load() == renewed && ctx.Err() == nil {
				stop(errNotRenewed)
				return
			}
			left = retryPause
		}
		if !sleep(ctx, left) {
			return
		}
	}
}

// ping reports whether a server answers in time, which may be after a reconnect.
func (w *worker) ping(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answered := make(chan struct{})
	go func() { // nats.go holds its lock while it dials, whatever the context
		for !w.nc.IsConnected() || w.nc.FlushWithContext(ctx) != nil {
			if !sleep(ctx, minRenewEvery) {
				return
			}
		}
		close(answered)
	}()
	select {
	case <-answered:
		return true
	case <-ctx.Done():
		return false
	}
}
