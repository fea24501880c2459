package link

import (
	"strings"
	"time"
)

// maxWithdrawn bounds the number of ended subscriptions that are remembered.
const maxWithdrawn = 1 << 16

// keepWithdrawn is how long they are remembered at least. Clients wait 2 s between attempts to reconnect.
const keepWithdrawn = 10 * time.Second

// TakeResubscribed reports whether a subscription to exactly this subject has ended recently, as when its client has
// reconnected. It reports each ended subscription once.
func (l *Link) TakeResubscribed(subject string) bool {
	t := &l.interest
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.gone.subs.literal[subject].plain {
		return false
	}
	t.gone.subs.remove(subject, "")
	return true
}

// withdrawn remembers the subscriptions that ended recently. For a subject without a subscriber, it distinguishes a
// subscription that has ended from one that may be in transit. Beyond maxWithdrawn it drops the oldest entries, and a
// subject that ended twice expires with its first entry. That is safe, because a forgotten subject counts as unknown.
type withdrawn struct {
	subs  sublist
	queue []withdrawal // oldest first, from head on
	head  int
}

type withdrawal struct {
	subject string
	at      time.Time
}

// add records the end of a subscription, and drops the entries that are older than before.
func (w *withdrawn) add(subject string, now, before time.Time) {
	for len(w.queue) > w.head && (w.queue[w.head].at.Before(before) || len(w.queue)-w.head >= maxWithdrawn) {
		w.subs.remove(w.queue[w.head].subject, "")
		w.queue[w.head] = withdrawal{}
		w.head++
	}
	if w.head > len(w.queue)/2 {
		n := copy(w.queue, w.queue[w.head:])
		clear(w.queue[n:])
		w.queue, w.head = w.queue[:n], 0
	}
	w.subs.add(subject, "")
	w.queue = append(w.queue, withdrawal{subject, now})
}

// endedSince reports whether a subscription that matched a literal subject has ended at or after t.
func (w *withdrawn) endedSince(subject string, t time.Time) bool {
	if !w.subs.match(subject) {
		return false
	}
	for i := len(w.queue) - 1; i >= w.head && !w.queue[i].at.Before(t); i-- {
		if patternMatches(w.queue[i].subject, subject) {
			return true
		}
	}
	return false
}

// patternMatches reports whether a subscription's pattern matches a literal subject.
func patternMatches(pattern, subject string) bool {
	for {
		p, patternRest, patternMore := strings.Cut(pattern, ".")
		s, subjectRest, subjectMore := strings.Cut(subject, ".")
		switch {
		case p == ">":
			return true
		case p != "*" && p != s, patternMore != subjectMore:
			return false
		case !patternMore:
			return true
		}
		pattern, subject = patternRest, subjectRest
	}
}
