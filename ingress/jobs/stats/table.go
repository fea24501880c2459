package stats

import (
	"cmp"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// MaxTasks bounds the tasks that a Table counts by name.
	MaxTasks = 100
	// maxCandidates bounds the candidates. These are tasks without an entry in a full Table, whose events are counted
	// between two calls of Take so that a busy task can replace a quiet one.
	maxCandidates = 32
	// minBusy is how many of those events let a candidate replace a task that is not idle. One job has about three, so
	// subjects that are used once do not keep changing the names, each of which is a new series for Prometheus.
	minBusy = 10
	// idleSlots is how long a task must be without events until any candidate may replace it.
	idleSlots = uint32(time.Hour / SlotLength)
	// maxRejectionText is the length in bytes to which the subject and the error of a rejection are truncated.
	maxRejectionText = 1 << 10
)

type task struct {
	fresh          Tally  // since the last Take
	taken          Tally  // before that
	score          uint64 // its events, halved at each Take
	lastActiveSlot uint32 // of its last event
}

// Table counts the events of a queue in memory. Its zero value is empty, and has no memory of its own.
type Table struct {
	namer      Namer
	tasks      map[string]*task
	other      *task // counts all tasks without an entry
	candidates map[string]*uint64

	rejected, rejectedTaken uint64
	rejection               *jsapi.JobRejection // the latest since the last Take
	counters                [counterKinds]uint64
}

// Counter is an event of a whole queue that is not stored.
type Counter uint8

// The counters.
const (
	// Unreadable counts the deliveries that a worker has returned because it could not read the job's saved state.
	Unreadable Counter = iota
	// NoVersion counts the delays of jobs that have long found no worker with their version.
	NoVersion
	// Unread counts the messages of jobs that were done without receiving them.
	Unread
	counterKinds
)

// AddToCounter raises a counter.
func (t *Table) AddToCounter(c Counter, count uint64) { t.counters[c] += count }

// SetNamer names the tasks of later events.
func (t *Table) SetNamer(n Namer) { t.namer = n }

// Name returns the task of a subject.
func (t *Table) Name(subject string) string { return t.namer.Name(subject) }

// CountEvent counts an event of the job with a subject. It allocates only for a new task or a new range of durations.
func (t *Table) CountEvent(subject string, event Event, d time.Duration) {
	var buf [maxName]byte
	name := t.namer.AppendName(buf[:0], subject)
	known := t.tasks[string(name)]
	if known == nil {
		known = t.admitTask(name)
	}
	known.fresh.countEvent(event, d)
}

// admitTask returns the entry for a task that was not found: a new entry, or other if the table is full.
func (t *Table) admitTask(name []byte) *task {
	if !utf8.Valid(name) { // names that differ only in invalid bytes would be equal in JSON and as labels
		name = validText(name)
		if known := t.tasks[string(name)]; known != nil {
			return known
		}
	}
	if t.tasks == nil {
		t.tasks = make(map[string]*task)
	}
	if len(t.tasks) < MaxTasks {
		added := new(task)
		t.tasks[string(name)] = added
		return added
	}
	if t.other == nil {
		t.other, t.candidates = new(task), make(map[string]*uint64)
	}
	if events := t.candidates[string(name)]; events != nil {
		*events++
	} else if len(t.candidates) < maxCandidates { // the busier a task, the likelier it is among the first
		t.candidates[string(name)] = new(uint64(1))
	}
	return t.other
}

// CountRejected counts rejected publishes with one cause. count must be at least 1; see Summary.encode.
func (t *Table) CountRejected(count int, now int64, subject, description string) {
	if t.rejection == nil {
		t.rejection = new(jsapi.JobRejection)
	}
	t.rejected += uint64(count)
	*t.rejection = jsapi.JobRejection{
		Time:    time.Unix(0, now).UTC(),
		Subject: subject[:min(len(subject), maxRejectionText)], Error: description[:min(len(description), maxRejectionText)],
	}
}

func (t *Table) allTasks(yield func(string, *task) bool) {
	for name, known := range t.tasks {
		if !yield(name, known) {
			return
		}
	}
	if t.other != nil {
		yield(jsapi.JobOtherTasks, t.other)
	}
}

// Peek returns a copy of the counts since the last Take, as a part of the slot with a number.
func (t *Table) Peek(number uint32) *Slot {
	s := &Slot{Number: number, tasks: Tallies{}, rejected: t.rejected}
	if t.rejection != nil {
		s.rejection = new(*t.rejection)
	}
	for name, known := range t.allTasks {
		if known.fresh.eventCount() > 0 {
			s.tasks.forTask(name).add(&known.fresh)
		}
	}
	return s
}

// Take is Peek, and then starts to count again. Busy tasks without an entry then replace quiet ones.
func (t *Table) Take(number uint32) *Slot {
	s := t.Peek(number)
	t.rejectedTaken += t.rejected
	t.rejected, t.rejection = 0, nil
	for _, known := range t.allTasks {
		events := known.fresh.eventCount()
		known.score = known.score/2 + events
		if events > 0 {
			known.lastActiveSlot = number
		}
		known.taken.add(&known.fresh)
		known.fresh = Tally{}
	}
	if len(t.candidates) > 0 {
		t.promoteCandidates(number)
	}
	return s
}

// promoteCandidates pairs the busiest candidates with the quietest tasks, and lets each candidate replace its task until it
// finds a pair whose task is neither idle nor clearly quieter.
func (t *Table) promoteCandidates(currentSlot uint32) {
	quietest := slices.SortedFunc(maps.Keys(t.tasks), func(a, b string) int {
		first, second := t.tasks[a], t.tasks[b]
		return cmp.Or(cmp.Compare(first.score, second.score), cmp.Compare(first.lastActiveSlot, second.lastActiveSlot))
	})
	busiest := slices.SortedFunc(maps.Keys(t.candidates), func(a, b string) int {
		return cmp.Compare(*t.candidates[b], *t.candidates[a])
	})
	for i, name := range busiest {
		events, old := *t.candidates[name], t.tasks[quietest[i]]
		idle := old.lastActiveSlot+idleSlots <= currentSlot
		busier := events >= minBusy && events > old.score
		if !idle && !busier {
			break
		}
		delete(t.tasks, quietest[i])
		t.tasks[name] = &task{score: events, lastActiveSlot: currentSlot}
	}
	clear(t.candidates)
}

// Totals are the counts of a Table since its creation. Those of a task start again when it regains an entry.
type Totals struct {
	Tasks    Tallies
	Rejected uint64
	// These are the values of the Counters.
	Unreadable, NoVersion, Unread uint64
	// SkippedFirings is set by the owner of the Table.
	SkippedFirings uint64
	// OldestLateFiring is the age of the oldest late firing, or 0. The owner sets it too.
	OldestLateFiring time.Duration
}

// Totals returns a copy of the counts.
func (t *Table) Totals() *Totals {
	totals := &Totals{Rejected: t.rejectedTaken + t.rejected, Tasks: make(Tallies, len(t.tasks))}
	totals.Unreadable = t.counters[Unreadable]
	totals.NoVersion = t.counters[NoVersion]
	totals.Unread = t.counters[Unread]
	for name, known := range t.allTasks {
		sum := totals.Tasks.forTask(name)
		sum.add(&known.taken)
		sum.add(&known.fresh)
	}
	return totals
}
