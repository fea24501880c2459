package accounts

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ports"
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

// subscriberTable is a Link that knows the subscriptions of its account; see link.Link. Without it, a push consumer
// checks Link.Interest only when it is loaded or updated.
type subscriberTable interface {
	Subscribed(subject, queue string) bool
	HasSubscriber(subject string) bool
	WatchSubscribers(subject string, changed func()) (cancel func())
}

// Subscribed implements consumer.PushSender.
func (a *Account) Subscribed(subject, queue string) bool {
	if t, ok := a.Link.(subscriberTable); ok {
		return t.Subscribed(subject, queue)
	}
	return a.Link.Interest(subject, time.Time{})
}

// HasSubscriber implements consumer.PushSender.
func (a *Account) HasSubscriber(subject string) bool {
	if t, ok := a.Link.(subscriberTable); ok {
		return t.HasSubscriber(subject)
	}
	return a.Link.Interest(subject, time.Time{})
}

// WatchSubscribers implements consumer.PushSender.
func (a *Account) WatchSubscribers(subject string, changed func()) (cancel func()) {
	if t, ok := a.Link.(subscriberTable); ok {
		return t.WatchSubscribers(subject, changed)
	}
	return func() {}
}

// FindReceiver implements consumer.Receivers.
func (a *Account) FindReceiver(inbox string) (subscription any, reachable bool) {
	if a.set.cfg.Receivers == nil {
		return nil, true
	}
	return a.set.cfg.Receivers.Find(a.Name, inbox)
}

// Received implements consumer.Receivers.
func (a *Account) Received(subscription any) uint64 {
	return a.set.cfg.Receivers.Received(subscription)
}

// ReceiverName implements consumer.Receivers. It is empty unless the Receivers have a Name method like hub.Receivers.
func (a *Account) ReceiverName(subscription any) string {
	if r, ok := a.set.cfg.Receivers.(interface{ Name(subscription any) string }); ok {
		return r.Name(subscription)
	}
	return ""
}

// ReceiverLanguage implements consumer.Receivers, as ReceiverName does.
func (a *Account) ReceiverLanguage(subscription any) string {
	if r, ok := a.set.cfg.Receivers.(interface{ Language(subscription any) string }); ok {
		return r.Language(subscription)
	}
	return ""
}

// Routed implements consumer.Receivers.
func (a *Account) Routed(subscription any) bool {
	_, routed := a.set.cfg.Receivers.Server(subscription)
	return routed && a.set.cfg.AskReceived != nil
}

// AfterFlush implements consumer.Receivers.
func (a *Account) AfterFlush(since time.Time, done func(processed bool)) {
	a.set.scope.Go(func() {
		ctx, cancel := context.WithTimeout(a.set.scope.Ctx, flushFor)
		defer cancel()
		l, ok := a.Link.(ports.Flusher)
		flushed := !ok || l.Flush(ctx) == nil
		changed, down := a.Link.Down()
		done(flushed && !down && changed.Before(since))
	})
}
