package ingress

import (
	"context"
	"time"
)

// Receivers knows the subscriptions of this node's hub at this instant; see hub.Receivers. The interest table of a Link
// lags behind it.
type Receivers interface {
	// Find reports whether a message to subject may reach anybody. The subscription is comparable, and nil if its
	// messages cannot be counted.
	Find(account, subject string) (subscription any, reachable bool)
	// Received returns how many messages the hub has passed to a subscription, which may have ended.
	Received(subscription any) uint64
}

// FindReceiver implements consumer.Audience.
func (a *account) FindReceiver(inbox string) (subscription any, reachable bool) {
	if a.srv.cfg.Receivers == nil {
		return nil, true
	}
	return a.srv.cfg.Receivers.Find(a.Name, inbox)
}

// Received implements consumer.Audience.
func (a *account) Received(subscription any) uint64 { return a.srv.cfg.Receivers.Received(subscription) }

// AfterFlush implements consumer.Audience.
func (a *account) AfterFlush(since time.Time, done func(processed bool)) {
	a.srv.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(a.srv.ctx, flushFor)
		defer cancel()
		l, ok := a.link.(flusher)
		flushed := !ok || l.Flush(ctx) == nil
		changed, down := a.link.Down()
		done(flushed && !down && changed.Before(since))
	})
}
