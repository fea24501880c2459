package link

import (
	"strings"
	"sync"
	"time"
)

// serviceReply is the prefix of nats-server's reply subjects for service imports. The hub never lists them.
const serviceReply = "_R_."

// table holds the subscriptions of the account, and tracks whether they can be trusted yet.
type table struct {
	grace time.Duration
	limit int

	mu         sync.RWMutex
	subs       sublist
	gone       withdrawn
	complete   bool                             // the hub has sent all subscriptions that existed when the link came up
	graceEnd   time.Time                        // when the grace period of a complete table ends
	graceEnded bool                             // that time has passed
	overflow   bool                             // a subscription was dropped because of limit
	watchers   map[string]map[*watcher]struct{} // by subject
}

// reset empties the table for a new connection.
func (t *table) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.subs, t.gone = sublist{}, withdrawn{}
	t.complete = false
	t.graceEnded = false
	t.overflow = false
}

// markComplete records that the hub has sent all subscriptions, and starts the grace period.
func (t *table) markComplete(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.complete = true
	t.graceEnd = now.Add(t.grace)
	for subject := range t.watchers { // subscriptions may have ended while the link was down
		t.notifyWatchers(subject)
	}
}

// markIncomplete makes interest unknown until the next call of markComplete.
func (t *table) markIncomplete() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.complete, t.graceEnded = false, false
}

func (t *table) add(subject, queue string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.subs.add(subject, queue)
	if t.subs.count > t.limit {
		t.subs.remove(subject, queue)
		t.overflow = true
	}
	t.notifyWatchers(subject)
}

func (t *table) remove(subject, queue string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.subs.remove(subject, queue)
	now := time.Now()
	t.gone.add(subject, now, now.Add(-max(t.grace, keepWithdrawn)))
	t.notifyWatchers(subject)
}

func (t *table) size() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.subs.count
}

// mayHaveSubscriber reports whether subject has a subscriber, or whether that is unknown.
func (t *table) mayHaveSubscriber(subject string) bool {
	if strings.HasPrefix(subject, serviceReply) {
		return true
	}
	t.mu.RLock()
	trusted, graceJustEnded := t.isTrusted()
	found := !trusted || t.subs.match(subject)
	t.mu.RUnlock()
	if graceJustEnded {
		t.recordGraceEnd()
	}
	return found
}

// mayHaveSubscriberSince is mayHaveSubscriber for a request that arrived at since. During the grace period it assumes
// that the subscription is in transit, unless the hub has withdrawn it since the request arrived.
func (t *table) mayHaveSubscriberSince(subject string, since time.Time) bool {
	age := time.Since(since)
	if age < t.grace && t.unsubscribedSince(subject, since) {
		return false
	}
	return t.mayHaveSubscriber(subject) || age < t.grace
}

// unsubscribedSince reports whether subject has no subscriber now, but lost one at or after since.
func (t *table) unsubscribedSince(subject string, since time.Time) bool {
	if strings.HasPrefix(subject, serviceReply) {
		return false
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.complete && !t.overflow && t.gone.endedSince(subject, since) && !t.subs.match(subject)
}

// isTrusted reports whether the table can be trusted, and whether its grace period has ended without being recorded yet. The
// lock is held.
func (t *table) isTrusted() (trusted, graceJustEnded bool) {
	switch {
	case !t.complete || t.overflow:
		return false, false
	case t.graceEnded:
		return true, false
	default:
		ended := !time.Now().Before(t.graceEnd)
		return ended, ended
	}
}

// recordGraceEnd records that the grace period has ended, so that later lookups need not read the clock.
func (t *table) recordGraceEnd() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.graceEnded = t.complete && !time.Now().Before(t.graceEnd)
}
