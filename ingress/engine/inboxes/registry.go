package inboxes

import (
	"maps"
	"slices"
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
	// Grace is how long an inbox may be without a subscriber: a subscription may arrive after its request. An inbox also
	// outlasts its use by that long, so that a leader can still ask whether the last delivery arrived.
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
	// Shared is set if the request came over an uplink. Every attached node has seen it, so only a leader wakes its worker.
	Shared bool
	// Stale is set if the worker's node lost its leader after the request, so that it counts for nothing in any term.
	Stale bool
	// Served is set if no request is open. The next leader only remembers the worker.
	Served bool
	// Stream is the stream of the request. Only Note uses it.
	Stream string
	// Series is the subject of a request that asks for coalesced deliveries, and otherwise empty. See SeriesLength.
	Series string
}

// Worker is an inbox and its first request, which for a continuous consumer has the full size of its buffer.
type Worker struct {
	Inbox Inbox
	Pull  Pull
}

// size is the size of the largest request in a period: a term, or the time since a Reset.
type size struct {
	period       uint64
	batch, bytes int
}

func (s *size) add(period uint64, p Pull) {
	if s.period != period {
		*s = size{period: period}
	}
	s.batch, s.bytes = max(s.batch, p.Batch), max(s.bytes, p.Bytes)
}

// covers reports whether the period had a request as large as p. The worker then counts on no earlier request.
func (s *size) covers(period uint64, p Pull) bool {
	return s.period == period && s.batch >= p.Batch && s.bytes >= p.Bytes
}

type entry struct {
	first         Pull
	seen, checked time.Time
	unsubscribed  time.Time // when Sweep first found no subscriber, unless it has pulled since
	// sent covers the requests that found a leader since Reset, received those that this node got as the leader.
	sent, received size
	// reported and taken are when Report and TakeStale returned the inbox, unless it has pulled since.
	reported, taken time.Time
	round           uint64    // of the last Report
	refilled        time.Time // when this node last received a request of full size as the leader
	subscription    any       // see Track
	replaced        bool      // subscription is not the first one
	led             any       // see Moved
	stream          string
	lost            bool      // its last request reached no leader
	left            time.Time // when its stream left the group, unless it has pulled here since
}

// Registry holds the inboxes of one group. The zero value is empty. It is safe for concurrent use.
type Registry struct {
	mu      sync.Mutex
	entries map[Inbox]*entry
	series  map[series][]string // subjects of inboxes, oldest first
	resets  uint64
}

// touch returns the entry for a request, or nil if a limit does not allow a new one.
func (r *Registry) touch(in Inbox, p Pull, now time.Time) *entry {
	e := r.entries[in]
	if e == nil {
		if n := len(r.entries); n >= Max || (n >= Max/2 && !p.Heartbeat) || len(in.Subject) > MaxSubject {
			return nil
		}
		if r.entries == nil {
			r.entries = make(map[Inbox]*entry)
		}
		in.Subject = strings.Clone(in.Subject)
		e = &entry{first: p}
		e.first.Stream, e.first.Series = "", ""
		r.addToSeries(in, e, p.Series)
		r.entries[in] = e
	}
	e.seen, e.unsubscribed, e.first.Keep = now, time.Time{}, max(e.first.Keep, p.Keep)
	return e
}

// Note remembers a pull request that this node has seen. It returns false if a limit does not allow that.
func (r *Registry) Note(in Inbox, p Pull, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.touch(in, p, now)
	if e == nil {
		return false
	}
	e.reported, e.taken, e.first.Shared = time.Time{}, time.Time{}, p.Shared
	e.lost, e.left = p.Lost, (time.Time{})
	if e.stream != p.Stream {
		e.stream = strings.Clone(p.Stream)
	}
	if p.Lost {
		e.sent = size{}
	} else {
		e.sent.add(r.resets, p)
	}
	return true
}

// Receive remembers a pull request that this node has received as the leader of a term.
func (r *Registry) Receive(term uint64, w Worker, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.touch(w.Inbox, w.Pull, now); e != nil {
		e.received.add(term, w.Pull)
		if w.Pull.Batch >= e.first.Batch && w.Pull.Bytes >= e.first.Bytes {
			e.refilled = now
		}
	}
}

// Track remembers the subscription that an inbox had on this node's hub at its last request. A subscription that follows
// a routed one does not count as a replacement, because other nodes never sent through the routed one.
func (r *Registry) Track(in Inbox, subscription any, routed func(subscription any) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[in]
	if e == nil {
		return
	}
	if e.subscription != nil && e.subscription != subscription && (subscription == nil || !routed(e.subscription)) {
		e.replaced = true
	}
	e.subscription = subscription
}

// Tracked returns what Track remembered, or nil, and whether the inbox had another subscription before.
func (r *Registry) Tracked(in Inbox) (subscription any, replaced bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.entries[in]; e != nil {
		return e.subscription, e.replaced
	}
	return nil, false
}

// Moved remembers the subscription that a worker has for this node as the leader. It reports whether the worker had
// another one before, as when it has reconnected, and whether it had any.
func (r *Registry) Moved(w Worker, subscription any, now time.Time) (moved, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.touch(w.Inbox, w.Pull, now)
	if e == nil {
		return false, false
	}
	before := e.led
	e.led = subscription
	return before != nil && before != subscription, before != nil
}

// Inboxes returns all remembered inboxes.
func (r *Registry) Inboxes() []Inbox {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.entries))
}

// Led returns the workers whose subscription Moved has remembered.
func (r *Registry) Led() []Worker {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []Worker
	for in, e := range r.entries {
		if e.led != nil {
			out = append(out, Worker{in, e.first})
		}
	}
	return out
}

// LoseShared marks the requests that this node received over an account's uplink before a time as lost.
func (r *Registry) LoseShared(account string, before time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for in, e := range r.entries {
		if in.Account == account && e.first.Shared && e.refilled.Before(before) {
			e.received = size{}
		}
	}
}

// Refilled reports whether this node, as the leader of a term, has received a request as large as the worker's.
func (r *Registry) Refilled(term uint64, w Worker) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[w.Inbox]
	return e != nil && e.received.covers(term, w.Pull)
}

// Reset marks the requests noted so far as lost.
func (r *Registry) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resets++
}

// Report returns, for a leader to wake, up to limit workers that have a subscriber and were not yet reported in the
// round. It leaves out those that TakeStale has just returned and that have not pulled since.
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
// Report has just returned and that have not pulled since.
func (r *Registry) TakeStale(now time.Time) []Worker {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []Worker
	for in, e := range r.entries {
		if !e.first.Shared && now.Sub(e.reported) > sameOutage && !e.sent.covers(r.resets, e.first) {
			e.taken = now
			out = append(out, Worker{in, e.first})
		}
	}
	return out
}

// Take notes that this node wakes a worker itself, so that Report leaves it out as after TakeStale.
func (r *Registry) Take(in Inbox, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.entries[in]; e != nil {
		e.taken = now
	}
}

// Sweep forgets the inboxes that have been out of use for Grace.
func (r *Registry) Sweep(now time.Time, subscribed func(Inbox) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for in, e := range r.entries {
		switch idle := now.Sub(e.seen); {
		case idle-Grace > e.first.Keep, !e.left.IsZero() && now.Sub(e.left) > keepAfterMove:
			delete(r.entries, in)
		case now.Sub(e.checked) < recheck:
		case subscribed(in):
			e.unsubscribed = time.Time{}
			if idle >= Grace { // most fetches end sooner, and must not stay for recheck
				e.checked = now
			}
		case e.unsubscribed.IsZero():
			e.unsubscribed = now
		case now.Sub(e.unsubscribed) >= Grace:
			delete(r.entries, in)
		}
	}
	r.sweepSeries()
}
