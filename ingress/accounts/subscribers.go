package accounts

import (
	"context"
	"fmt"
	"time"
)

// Interest implements consumer.Sender.
func (a *Account) Interest(subject string, since time.Time) bool {
	return a.Link.Interest(subject, since)
}

// InterestIn implements consumer.Sender.
func (a *Account) InterestIn(name, subject string, since time.Time) bool {
	other := a.set.Get(name)
	return other == nil || other.Interest(subject, since)
}

// Subscribed implements consumer.PushSender.
func (a *Account) Subscribed(subject, queue string) bool {
	return a.Link.Subscribed(subject, queue)
}

// HasSubscriber implements consumer.PushSender.
func (a *Account) HasSubscriber(subject string) bool {
	return a.Link.HasSubscriber(subject)
}

// WatchSubscribers implements consumer.PushSender.
func (a *Account) WatchSubscribers(subject string, changed func()) (cancel func()) {
	return a.Link.WatchSubscribers(subject, changed)
}

// FindReceiver implements consumer.Receivers.
func (a *Account) FindReceiver(inbox string) (subscription any, reachable bool) {
	return a.set.cfg.Receivers().Find(a.Name, inbox)
}

// ExceedsLeafLimit implements consumer.Receivers.
func (a *Account) ExceedsLeafLimit(size int) bool {
	limit := a.set.cfg.Receivers().LeafLimit(a.Name)
	return limit > 0 && size > limit
}

// CheckLeaf implements consumer.Receivers.
func (a *Account) CheckLeaf(inbox string, size int) error {
	receivers := a.set.cfg.Receivers()
	if !a.ExceedsLeafLimit(size) || !receivers.BehindLeaf(a.Name, inbox) {
		return nil
	}
	return fmt.Errorf("%d bytes exceed the %d bytes that a leafnode connection carries; connect to a node directly, or "+
		"raise max_payload on the leafnodes and --nats-max-payload on the nodes", size, receivers.LeafLimit(a.Name))
}

// Received implements consumer.Receivers.
func (a *Account) Received(subscription any) uint64 {
	return a.set.cfg.Receivers().Received(subscription)
}

// ReceiverName implements consumer.Receivers.
func (a *Account) ReceiverName(subscription any) string {
	return a.set.cfg.Receivers().Name(subscription)
}

// ReceiverLanguage implements consumer.Receivers.
func (a *Account) ReceiverLanguage(subscription any) string {
	return a.set.cfg.Receivers().Language(subscription)
}

// Routed implements consumer.Receivers.
func (a *Account) Routed(subscription any) bool {
	_, routed := a.set.cfg.Receivers().Server(subscription)
	return routed
}

// AfterFlush implements consumer.Receivers.
func (a *Account) AfterFlush(since time.Time, done func(processed bool)) {
	a.set.scope.Go(func() {
		ctx, cancel := context.WithTimeout(a.set.scope.Ctx, flushFor)
		defer cancel()
		flushed := a.Link.Flush(ctx) == nil
		changed, down := a.Link.Down()
		done(flushed && !down && changed.Before(since))
	})
}
