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
	// reported is the last term for which Report returned the inbox.
	reported uint64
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
	if e.resets != r.resets {
		e.batch, e.bytes, e.resets = 0, 0, r.resets
	}
	e.seen, e.first.Keep = now, max(e.first.Keep, p.Keep)
	e.batch, e.bytes = max(e.batch, p.Batch), max(e.bytes, p.Bytes)
	return true
}

// Reset marks the start of a term on this node, for Refilled.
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
	return e != nil && e.resets == r.resets && e.batch >= w.Pull.Batch && e.bytes >= w.Pull.Bytes
}

// Report returns up to limit workers that have a subscriber and were not yet reported for the term.
func (r *Registry) Report(term uint64, limit int, subscribed func(Inbox) bool) []Worker {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []Worker
	for in, e := range r.entries {
		if len(out) == limit {
			break
		}
		if e.reported != term && subscribed(in) {
			e.reported = term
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
