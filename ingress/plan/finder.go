package plan

import (
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// missesPerMatch is how many messages a scan may pass for each match and still be worth continuing.
	missesPerMatch = 16
	// One pass over the index yields one candidate for every subjectsPerCandidate subjects, within these bounds. So the
	// passes that a whole stream takes together grow linearly.
	subjectsPerCandidate = 32
	minCandidates        = 512
	maxCandidates        = 1 << 20
)

// A Finder goes through the applied messages that match some filters, in bounded steps. It scans the messages while
// matches are frequent, and otherwise takes their sequences from the subject index. The zero Finder is ready; it
// belongs to one stream and to the Planner's goroutine.
type Finder struct {
	// Wake is called when the Finder stops Waiting. If err is not nil, the term is ending.
	Wake func(err error)

	filters []string
	lastsTo uint64 // see Filter

	// candidates holds the sequences of all matches from low to candidates.high, as the subject index gave them.
	low        uint64
	candidates lowestSeqs

	scanTo    uint64 // up to this sequence, a scan is estimated to be cheaper than the index
	misses    uint64 // sequences passed without a match, less missesPerMatch for each match; see probeRows
	rowsSpent uint64 // cost of the current step, which ends at stepRows
	lookup    *Read  // the read of the index that is queued or running
}

// Filter sets the filters (none = every message). Up to the sequence lastsTo only the last message of each subject
// matches. Call it again when an older message becomes such a last one.
func (f *Finder) Filter(filters []string, lastsTo uint64) {
	*f = Finder{Wake: f.Wake, filters: filters, lastsTo: lastsTo}
}

// Step allows the calls of Next another bounded amount of work.
func (f *Finder) Step() { f.rowsSpent = 0 }

// Waiting reports whether the Finder cannot continue before Wake is called.
func (f *Finder) Waiting() bool { return f.lookup != nil }

// Next returns the first match at or above from. Otherwise it returns nil and the sequence to continue from, which is
// above the last applied one if there is no match, and may equal from if the step is used up or the Finder is Waiting.
func (f *Finder) Next(s *Stream, from uint64) (m *record.Message, next uint64) {
	next = max(from, s.applied.FirstSeq)
	for m == nil && next <= s.applied.LastSeq && f.rowsSpent < stepRows && !f.Waiting() && s.planner.err == nil {
		switch {
		case f.low <= next && next <= f.candidates.high:
			m, next = f.nextCandidate(s, next)
		case f.misses > probeRows && next > f.scanTo:
			f.useIndex(s, next)
		default:
			m, next = f.nextByScan(s, next)
		}
	}
	if next > f.candidates.high {
		f.candidates = lowestSeqs{}
	}
	return m, next
}

// Prefetch reads up to n matches from a sequence on at the end of the next Flush, so that a step is read while the one
// before it is being replicated. It is only a hint: the next call replaces it, and it has no effect unless the Finder scans.
func (f *Finder) Prefetch(s *Stream, from, n uint64) {
	if f.Waiting() || from <= f.candidates.high || f.misses > probeRows {
		return
	}
	filters, end := f.filters, from+n+stepRows
	s.planner.prefetch = func() {
		for bytes := 0; n > 0 && bytes < StepBytes && from < min(end, s.tail.Base()) && !s.gone; n-- {
			m, next := s.Search(from, filters, 2*probeRows)
			if m == nil {
				return
			}
			from, bytes = next, bytes+tailSize(m)
		}
	}
}

// nextCandidate reads the first candidate at or above from. m is nil if there is none, or if it has been removed.
func (f *Finder) nextCandidate(s *Stream, from uint64) (m *record.Message, next uint64) {
	i, _ := slices.BinarySearch(f.candidates.seqs, from)
	if i == len(f.candidates.seqs) {
		return nil, f.candidates.high + 1
	}
	seq := f.candidates.seqs[i]
	m = s.Get(seq)
	if m == nil {
		f.rowsSpent += missesPerMatch
	}
	return m, seq + 1
}

// nextByScan calls Search once, and adds the messages that it skipped to misses and to the cost of the step.
func (f *Finder) nextByScan(s *Stream, from uint64) (m *record.Message, next uint64) {
	// Only wildcards or several filters make Search skip messages. For a single subject it uses the index.
	skips := len(f.filters) > 0 && !isLiteral(f.filters)
	rows := stepRows
	if skips && from > f.scanTo {
		rows = 2 * probeRows
	}
	m, next = s.Search(from, f.filters, rows)
	var missed uint64
	switch {
	case m == nil && next <= s.applied.LastSeq && !skips:
		f.rowsSpent = stepRows
	case m == nil && next <= s.applied.LastSeq:
		missed = uint64(rows)
	case skips:
		missed = next - from
	}
	if m != nil && m.Seq <= f.lastsTo {
		if last, _ := s.AppliedLastOf(m.Subject, f.lastsTo); last != m.Seq {
			m, missed = nil, missed+missesPerMatch
		}
	}
	f.misses += missed
	if m != nil {
		f.misses -= min(f.misses, missesPerMatch)
		missed -= min(missed, 1)
	}
	f.rowsSpent += missed
	return m, next
}

// useIndex looks up the next candidates, or decides to continue the scan.
func (f *Finder) useIndex(s *Stream, from uint64) {
	f.misses = 0
	span := s.maxMessagesFrom(from)
	shortTail := from >= s.tail.Base() && span <= stepRows
	if span <= probeRows || shortTail {
		f.scanTo = s.applied.LastSeq
		return
	}
	var found lowestSeqs
	filters, lastsTo := f.filters, f.lastsTo
	n := int(min(max(s.applied.Subjects/subjectsPerCandidate, minCandidates), maxCandidates))
	run := func(s *Stream) {
		if from <= lastsTo {
			found = s.lowestLasts(filters, from, lastsTo, n)
		} else {
			found = s.lowestMatches(filters, from, n)
		}
	}
	f.rowsSpent += stepRows / 2
	switch {
	case s.TryRead(run):
		f.low, f.candidates = from, found
	case span*subjectsPerMessage <= s.applied.Subjects:
		f.scanTo = s.applied.LastSeq
	default:
		r := &Read{Run: run}
		r.Prepare = func() bool { return f.lookup == r }
		r.Done = func(err error) {
			if f.lookup != r {
				return
			}
			f.lookup = nil
			if err == nil {
				f.low, f.candidates = from, found
			}
			if f.Wake != nil {
				f.Wake(err)
			}
		}
		f.lookup = r
		s.queueRead(r)
	}
}
