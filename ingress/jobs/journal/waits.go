package journal

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxWaits is the most waits for signals, messages or batches in one reply, and the most names in one of them.
	maxWaits = 64
	// maxTimers is how many waits that have only a deadline are kept. The others end later, and the next reply lists them
	// again.
	maxTimers = 256
	// MaxName is the longest name of a wait in bytes.
	MaxName = 1 << 10
	// maxNameBytes bounds the names of all signals and topics in one reply.
	maxNameBytes = 64 << 10
	// maxDeadline is the last deadline, in milliseconds, that a scheduler can distinguish from jobs.WaitingDueTime.
	maxDeadline = jobs.WaitingDueTime/millisecond - 1000
)

// Await is the argument of VerbAwait.
type Await struct {
	Suspend bool `json:"suspend"`
	Waits   []struct {
		jsapi.JobWait
		Timeout *uint64 `json:"timeout"`
	} `json:"waits"`
	// Batches are those of the waits, each once.
	Batches []string `json:"-"`
	// HasAll is set if one of the waits is for all messages.
	HasAll bool `json:"-"`
}

func (a *Await) parse(text []byte) (rejection string) {
	rejection = decodeOptions(text, a)
	if rejection != "" {
		return rejection
	}
	var counted, size int
	for _, w := range a.Waits {
		rejection = checkWait(&w.JobWait)
		if rejection != "" {
			return rejection
		}
		for _, name := range slices.Concat(w.Signals, w.Topics) {
			size += len(name)
		}
		if !w.IsTimer() {
			counted++
		}
		a.HasAll = a.HasAll || w.All
		hasTwoDeadlines := w.Until > 0 && w.Timeout != nil
		switch {
		case w.Until < 0 || hasTwoDeadlines:
			return badJournal(`wait %.64q takes either a positive "until" or a "timeout"`, w.Name)
		case counted > maxWaits || size > maxNameBytes:
			return tooLarge("a workflow may have %d open waits for signals, messages, answers or children, with %d "+
				"bytes of names: wait in smaller groups, or send the events to one topic", maxWaits, maxNameBytes)
		case w.Batch != "" && !slices.Contains(a.Batches, w.Batch):
			a.Batches = append(a.Batches, w.Batch)
		}
	}
	if a.Suspend && len(a.Waits) == 0 {
		return badJournal("a suspension needs a wait")
	}
	return ""
}

func checkWait(w *jsapi.JobWait) (rejection string) {
	names := slices.Concat(w.Signals, w.Topics)
	switch {
	case w.Name == "" || len(w.Name) > MaxName:
		return badJournal("invalid name of a wait %.64q: use 1 to %d bytes", w.Name, MaxName)
	case w.Ask != "" && (jsapi.AskSeq(w.Ask) == 0 || len(names)+len(w.Batch) > 0):
		return badJournal(`wait %.64q needs the ID of an ask as "ask", and takes no other source with it`, w.Name)
	case w.All && (len(w.Topics) != 1 || len(w.Signals)+len(w.Batch) > 0):
		return badJournal(`wait %.64q needs one topic for "all", and takes no other source with it`, w.Name)
	case len(names) > maxWaits:
		return tooLarge("wait %.64q may have %d signals and topics: send the events to one topic", w.Name, maxWaits)
	}
	for _, name := range names {
		if !steps.ValidName(name) {
			return badJournal("invalid signal or topic %.64q: use 1 to %d bytes without spaces or control characters",
				name, steps.MaxName)
		}
	}
	return ""
}

// Waits are the open waits of a job.
type Waits []jsapi.JobWait

// Begin turns the timeouts of the waits into deadlines, counted from start. Of too many waits, it drops the latest timers.
func (a *Await) Begin(start int64) Waits {
	waits := make(Waits, len(a.Waits))
	for i, w := range a.Waits {
		if w.Timeout != nil {
			w.Until = start/millisecond + int64(min(*w.Timeout, uint64(maxDeadline)))
		}
		w.Until = min(w.Until, maxDeadline)
		waits[i] = w.JobWait
	}
	if len(waits) <= maxWaits+maxTimers {
		return waits
	}
	rank := func(w *jsapi.JobWait) int64 {
		if w.IsTimer() {
			return dueOf(w)
		}
		return 0
	}
	slices.SortStableFunc(waits, func(a, b jsapi.JobWait) int { return cmp.Compare(rank(&a), rank(&b)) })
	return waits[:maxWaits+maxTimers]
}

// dueOf returns the time until which a scheduler delays a job that has only this wait.
func dueOf(w *jsapi.JobWait) int64 {
	switch {
	case w.Until != 0:
		return w.Until * millisecond
	case w.Batch != "":
		return jobs.WaitingDueTime
	}
	return jobs.Forever
}

// Signals returns the names of the signals that end the waits.
func (ws Waits) Signals() (names []string) {
	for i := range ws {
		names = append(names, ws[i].Signals...)
	}
	return names
}

// Earliest returns the wait with the first deadline, or one without a deadline if there is no other.
func (ws Waits) Earliest() *jsapi.JobWait {
	first := &ws[0]
	for i := range ws {
		if dueOf(&ws[i]) < dueOf(first) {
			first = &ws[i]
		}
	}
	return first
}

// Suspend records the waits of a job whose lease has just ended, and returns when the job is due. run is the consumer
// sequence.
func (s *Store) Suspend(seq, run uint64, waits Waits) (due int64) {
	h := s.readHead(seq)
	value, _ := json.Marshal(waits) // texts and numbers
	s.blobOf(rowkind.JournalWaits, seq).Put(value)
	h.endSeries()
	h.waitBytes = uint64(len(value))
	h.suspendedBy = run
	h.due = uint64(dueOf(waits.Earliest()))
	s.putHead(seq, &h)
	return int64(h.due)
}

// Waits returns the waits of a suspended job, or nil once the first of them has ended.
func (s *Store) Waits(seq uint64, now int64) (waits Waits) {
	if h := s.readHead(seq); h.waitBytes > 0 && int64(h.due) > now {
		_ = json.Unmarshal(s.blobOf(rowkind.JournalWaits, seq).Get(), &waits) // Suspend has encoded them
	}
	return waits
}

// SuspendedBy returns the run that has suspended a job, or 0 if the job has run since.
func (s *Store) SuspendedBy(seq uint64) (run uint64) { return s.readHead(seq).suspendedBy }

// Due returns when the suspension of a job ends or has ended, or 0 if the job has run since.
func (s *Store) Due(seq uint64) int64 { return int64(s.readHead(seq).due) }

// MoveDeadline changes the deadline of one of a job's Waits, and notes that in its journal. It returns when the job is due.
func (s *Store) MoveDeadline(seq uint64, name string, until, now int64) (due int64) {
	waits := s.Waits(seq, now)
	w := &waits[slices.IndexFunc(waits, func(w jsapi.JobWait) bool { return w.Name == name })]
	w.Until = until / millisecond
	s.Note(seq, Note{Kind: "wake", Name: w.Name, Until: w.Until}, now)
	s.AlignDeadlines(seq, waits, now)
	return s.Suspend(seq, s.SuspendedBy(seq), waits)
}

// EndBackoffs notes in a job's journal that the retries among its Waits are due, and reports whether there are any.
func (s *Store) EndBackoffs(seq uint64, now int64) (ended bool) {
	for _, w := range s.Waits(seq, now) {
		if w.Retry {
			s.Note(seq, Note{Kind: "wake", Name: w.Name, Until: now / millisecond}, now)
			ended = true
		}
	}
	return ended
}

// Wake ends the waits of a suspended job, which is then due.
func (s *Store) Wake(seq uint64, now int64) {
	if h := s.readHead(seq); int64(h.due) > now {
		run := h.suspendedBy
		s.dropWaits(seq, &h)
		h.suspendedBy = run
		h.due = uint64(now)
		s.putHead(seq, &h)
	}
}

// Resume forgets the suspension of a job and why it was put off. It reports whether the job was suspended.
func (s *Store) Resume(seq uint64) (suspended bool) {
	h := s.readHead(seq)
	suspended = h.due != 0
	if suspended || h.flags&putOffFlags != 0 {
		s.dropWaits(seq, &h)
		s.dropPutOff(seq, &h)
		s.putHead(seq, &h)
	}
	return suspended
}
