package inboxes

import (
	"strings"
	"sync"
	"time"
)

// Limits of a Registry.
const (
	// Max is the most inboxes that a Registry holds. Requests without heartbeats, which end by their own timeout,
	// may take half of that.
	Max = 1 << 17
	// MaxSubject is the longest reply subject that is remembered, in bytes.
	MaxSubject = 512
	// Grace is how long an inbox may be without a subscriber: a subscription may arrive after its request.
	Grace = 2 * time.Second
	// recheck is how often an inbox that had a subscriber is checked again.
	recheck = 30 * time.Second
	// sameOutage is how close a leader's and this node's attempts to wake a worker are when they have one cause.
	sameOutage = time.Second
)

// Inbox is a reply subject in an account.
type Inbox struct{ Account, Subject string }

// Pull describes a pull request.
type Pull struct {
	// Batch and Bytes are the size of the request.
	Batch, Bytes int
	// Heartbeat is set if the request asks for idle heartbeats, as continuous consumers do.
	Heartbeat bool
	// Keep is how long the inbox is remembered after the request.
	Keep time.Duration
	// Lost is set if the request reached no leader.
	Lost bool
}

// Worker is an inbox and its first request, which for a continuous consumer has the full size of its buffer.
type Worker struct {
	Inbox Inbox
	Pull  Pull
}

type entry struct {
	first         Pull
	seen, checked time.Time
	// batch and bytes are the largest request since Reset number resets.
	batch, bytes, resets int
	// reported and taken are when Report and TakeStale last covered the inbox; round is the round of that report.
	reported, taken time.Time
	round           uint64
}

// Registry holds the inboxes of one group. The zero value is empty. It is safe for concurrent use.
type Registry struct {
	mu      sync.Mutex
	entries map[Inbox]*entry
	resets  int
}

// Note remembers a pull request. It returns false if a limit does not allow that.
func (r *Registry) Note(in Inbox, p Pull, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[in]
	if e == nil {
		if n := len(r.entries); n >= Max || n >= Max/2 && !p.Heartbeat || len(in.Subject) > MaxSubject {
			return false
		}
		if r.entries == nil {
			r.entries = make(map[Inbox]*entry)
		}
		in.Subject = strings.Clone(in.Subject)
		e = &entry{first: p}
		r.entries[in] = e
	}
	if e.resets != r.resets || p.Lost {
		e.batch, e.bytes, e.resets = 0, 0, r.resets
	}
	e.seen, e.first.Keep = now, max(e.first.Keep, p.Keep)
	if p.Lost {
		e.taken = time.Time{} // it was woken too early, so the leader has to do it again
		return true
	}
	e.batch, e.bytes = max(e.batch, p.Batch), max(e.bytes, p.Bytes)
	return true
}

// Reset marks the requests noted so far as lost.
func (r *Registry) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resets++
}

// Refilled reports whether a worker has sent a request of full size since Reset. It then counts on no earlier one.
func (r *Registry) Refilled(w Worker) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[w.Inbox]
	return e != nil && r.refilled(e, w.Pull)
}

func (r *Registry) refilled(e *entry, full Pull) bool {
	return e.resets == r.resets && e.batch >= full.Batch && e.bytes >= full.Bytes
}

// Report returns, for a leader to wake, up to limit workers that have a subscriber and were not yet reported in the
// round. It leaves out those that TakeStale has just returned.
func (r *Registry) Report(round uint64, limit int, now time.Time, subscribed func(Inbox) bool) []Worker {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []Worker
	for in, e := range r.entries {
		if len(out) == limit {
			break
		}
		if e.round != round && now.Sub(e.taken) > sameOutage && subscribed(in) {
			e.round, e.reported = round, now
			out = append(out, Worker{in, e.first})
		}
	}
	return out
}

// TakeStale returns, for this node to wake, the workers that have not refilled since Reset. It leaves out those that
// Report has just returned.
func (r *Registry) TakeStale(now time.Time) []Worker {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []Worker
	for in, e := range r.entries {
		if now.Sub(e.reported) <= sameOutage {
			continue
		}
		if e.taken = now; !r.refilled(e, e.first) {
			out = append(out, Worker{in, e.first})
		}
	}
	return out
}

// Sweep forgets the inboxes that are no longer in use.
func (r *Registry) Sweep(now time.Time, subscribed func(Inbox) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for in, e := range r.entries {
		switch idle := now.Sub(e.seen); {
		case idle > e.first.Keep:
			delete(r.entries, in)
		case idle < Grace, now.Sub(e.checked) < recheck:
		case subscribed(in):
			e.checked = now
		default:
			delete(r.entries, in)
		}
	}
}
