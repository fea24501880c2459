package engine

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

// limbo holds the publishes that were not planned because the lease was invalid. Another leader may have stored them, and
// its PubAck must arrive first, so each gets "outcome unknown" only after a timeout. If more than max are waiting, the
// oldest get that reply early.
type limbo struct {
	after time.Duration
	max   int
	reply func(*unknownPublish)
	wake  chan struct{}

	mu      sync.Mutex
	waiting []unknownPublish // oldest first
}

// unknownPublish is one publish whose outcome is unknown.
type unknownPublish struct {
	account       *accounts.Account
	reply, stream string
	at            time.Time // of arrival
}

func newLimbo(after time.Duration, limit int, reply func(*unknownPublish)) *limbo {
	return &limbo{after: after, max: limit, reply: reply, wake: make(chan struct{}, 1)}
}

func (l *limbo) add(p unknownPublish) {
	l.mu.Lock()
	l.waiting = append(l.waiting, p)
	mustWake := len(l.waiting) == 1 || len(l.waiting) > l.max
	l.mu.Unlock()
	if mustWake {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
}

// run replies to the publishes as they fall due. When ctx ends, it replies to all that are left.
func (l *limbo) run(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-l.wake:
		case <-ctx.Done():
			for _, p := range l.takeDue(time.Now().Add(2 * l.after)) {
				l.reply(&p)
			}
			return
		}
		now := time.Now()
		for _, p := range l.takeDue(now) {
			l.reply(&p)
		}
		t.Reset(l.untilNext(now))
	}
}

// takeDue removes and returns the publishes that have timed out or exceed the limit.
func (l *limbo) takeDue(now time.Time) []unknownPublish {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for n < len(l.waiting) && (len(l.waiting)-n > l.max || !l.waiting[n].at.Add(l.after).After(now)) {
		n++
	}
	out := l.waiting[:n:n]
	l.waiting = l.waiting[n:]
	return out
}

// untilNext returns the time until the next publish times out.
func (l *limbo) untilNext(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) == 0 {
		return time.Hour
	}
	return max(l.waiting[0].at.Add(l.after).Sub(now), 0)
}

// addToLimbo takes a publish that arrived without a valid lease, or was not yet planned when its term ended.
func (mgr *Manager) addToLimbo(ev *event) {
	if ev.msg.Reply != "" {
		mgr.limbo.add(unknownPublish{account: ev.stream.account, reply: ev.msg.Reply, stream: ev.stream.name, at: ev.at})
	}
}

func replyOutcomeUnknown(p *unknownPublish) {
	e := jsapi.WithText(jsapi.CodeClusterNotAvail, publish.TextUnknown)
	p.account.Send(p.reply, nil, jsapi.AppendPubError(nil, p.stream, e))
}
