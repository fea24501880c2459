package outbox

import (
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// queuesKept is how long the settings of a queue are used before they are read again.
const queuesKept = 10 * time.Second

// A backlog has the entries of the rows that are listed and not yet deleted, by queue.
type backlog struct {
	known map[int64]subject
	// lanes is keyed by the name of the queue, and has the lane of invalid subjects under "".
	lanes  map[string]*lane
	queues index
	// unrouted has the rows whose queue is not known.
	unrouted map[subject]*unrouted
	// stale means that a row or a queue has changed, so that rows may be in the wrong lane.
	stale bool
}

type unrouted struct {
	entries []entry
	// seen means that the table has had such a row since the last call of forgetUnseen.
	seen bool
}

func newBacklog() *backlog {
	return &backlog{
		known: map[int64]subject{}, lanes: map[string]*lane{"": newLane(nil, subject{})}, queues: index{},
		unrouted: map[subject]*unrouted{},
	}
}

// addEntries takes the entries that are new, and returns the subjects that must be looked up for them.
func (b *backlog) addEntries(entries []entry) (unknown []subject) {
	now := time.Now()
	for _, e := range entries {
		if b.markSeen(e) {
			continue
		}
		b.known[e.n] = e.subject
		if u := b.unrouted[e.subject]; u != nil {
			u.entries, u.seen = append(u.entries, e), true
		} else if l := b.laneOf(e.subject); l != nil {
			l.addEntry(e, now)
		} else {
			b.unrouted[e.subject], unknown = &unrouted{entries: []entry{e}, seen: true}, append(unknown, e.subject)
		}
	}
	return unknown
}

// markSeen reports whether a row that is in the table is in the backlog, and checks its subject.
func (b *backlog) markSeen(e entry) bool {
	s, known := b.known[e.n]
	subjectChanged := known && s != e.subject
	b.stale = b.stale || subjectChanged
	if u := b.unrouted[e.subject]; u != nil {
		u.seen = true
	}
	return known
}

func (b *backlog) laneOf(s subject) *lane {
	if checkSubject(s.Value()) != nil {
		return b.lanes[""]
	}
	if queue := b.queues.find(s.Value()); queue != nil {
		return b.lanes[queue.Name]
	}
	return nil
}

// applyRoutes applies the result of a lookup. A new queue gets all of its rows at once, which keeps their order.
func (b *backlog) applyRoutes(found routes) {
	for _, l := range b.lanes {
		if queue, asked := found[l.subject]; asked && !sameQueue(queue, l.queue) {
			b.stale = true
		}
	}
	before := len(b.lanes)
	for s, queue := range found {
		if queue == nil {
			continue
		}
		if l := b.lanes[queue.Name]; l == nil {
			b.lanes[queue.Name] = newLane(queue, s)
			b.queues.add(queue)
		} else if l.queue != queue && !sameQueue(queue, l.queue) {
			b.stale = true
		}
	}
	if len(b.lanes) == before {
		return
	}
	var entries []entry
	for s, u := range b.unrouted {
		if b.laneOf(s) != nil {
			entries = append(entries, u.entries...)
			delete(b.unrouted, s)
		}
	}
	sortEntries(entries)
	now := time.Now()
	for _, e := range entries {
		b.laneOf(e.subject).addEntry(e, now)
	}
}

// sameQueue compares the settings that decide the lane, the order and the size limit of a row.
func sameQueue(a, b *jsapi.StreamConfig) bool {
	return a != nil && a.Name == b.Name && slices.Equal(a.Subjects, b.Subjects) && *a.JobQueue() == *b.JobQueue() &&
		a.MaxBytes == b.MaxBytes
}

// dueSubjects returns the subjects to look up again, and drops the lanes that are no longer used.
func (b *backlog) dueSubjects(now time.Time) []subject {
	subjects, before := slices.Collect(maps.Keys(b.unrouted)), len(b.lanes)
	for name, l := range b.lanes {
		switch {
		case l.queue == nil || now.Sub(l.checked) < queuesKept:
		case l.isEmpty() && now.Sub(l.used) > queuesKept:
			delete(b.lanes, name)
		default:
			subjects, l.checked = append(subjects, l.subject), now
		}
	}
	if len(b.lanes) < before {
		clear(b.queues)
		for _, l := range b.lanes {
			if l.queue != nil {
				b.queues.add(l.queue)
			}
		}
	}
	return subjects
}

// forgetUnseen drops the unrouted rows that were deleted from the table. Every row must have been passed to markSeen since
// the last call.
func (b *backlog) forgetUnseen() {
	for s, u := range b.unrouted {
		if u.seen {
			u.seen = false
			continue
		}
		for _, e := range u.entries {
			delete(b.known, e.n)
		}
		delete(b.unrouted, s)
	}
}
