package plan

import (
	"maps"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// StepBytes bounds the size of the messages that one step of a purge, of expiry or of a limit removes: each is read.
const StepBytes = 4 << 20

// purgePrefix plans the removal of all messages below first at once. Their index rows are left for Sweep, and the Listener
// is not notified of each message. The caller sets the counters.
func (s *Stream) purgePrefix(first uint64) {
	s.PutSweep(SweepDead, nil)
	s.purgedIn = s.planner.openNumber
	s.purgedBelow = max(s.purgedBelow, first)
	s.occupancy = nil
}

// CutBelow returns the end of the last purged prefix. The Listener is notified of every removal at or above it.
func (s *Stream) CutBelow() uint64 { return s.purgedBelow }

// PurgeBelow plans the removal of all messages below first as PurgeAll does, at the cost of reading those that remain.
// It returns the number removed. It plans nothing, and ok is false, if too many remain for one step, if one of them has a
// movable timer, or if the stream has an Indexer, which must see each removal.
func (s *Stream) PurgeBelow(first uint64) (n uint64, ok bool) {
	if first <= s.state.FirstSeq || first+stepRows <= s.state.LastSeq || s.indexer != nil {
		return 0, false
	}
	left := s.state
	left.FirstSeq, left.FirstTime = left.LastSeq+1, 0
	left.Messages, left.Bytes = 0, 0
	stats := make(map[string]record.SubjectStat)
	var kept []*record.Message
	for m := s.Next(first); m != nil; m = s.Next(m.Seq + 1) {
		kept = append(kept, m)
		if left.Messages == 0 {
			left.FirstSeq, left.FirstTime = m.Seq, m.Time
		}
		left.Messages++
		left.Bytes += StoredSize(m.Subject, m.Header, m.Payload)
		if left.Bytes > StepBytes || s.timerMayHaveMoved(m) {
			return 0, false
		}
		st := stats[m.Subject]
		if st.Count == 0 {
			st.First = m.Seq
		}
		stats[m.Subject] = record.SubjectStat{Count: st.Count + 1, First: st.First, Last: m.Seq}
	}
	if s.planner.err != nil {
		return 0, false
	}
	s.purgePrefix(left.FirstSeq)
	s.resetTimers(kept)
	for _, subject := range slices.Sorted(maps.Keys(stats)) {
		s.putStat(subject, stats[subject])
	}
	left.Subjects = uint64(len(stats))
	n = s.state.Messages - left.Messages
	s.state = left
	return n, true
}

// NthFromEnd returns the sequence below the newest keep messages that match the
// filter ("" = all), in the planned state; 0 if there are not more than that.
func (s *Stream) NthFromEnd(filter string, keep uint64) uint64 {
	return s.nthFromEnd(filter, keep, s.state.LastSeq)
}

// AppliedNthFromEnd is NthFromEnd without the messages in flight, so it stays valid if their envelope fails.
func (s *Stream) AppliedNthFromEnd(filter string, keep uint64) uint64 {
	return s.nthFromEnd(filter, keep, s.applied.LastSeq)
}

func (s *Stream) nthFromEnd(filter string, keep, last uint64) uint64 {
	first := s.state.FirstSeq
	switch {
	case s.state.Messages <= keep || last < first+keep:
		return 0
	case filter == "" && s.state.Messages == s.state.LastSeq-first+1: // no gaps
		return last - keep
	}
	// The complements of the sequences are selected, so that the newest are the lowest.
	newest := lowestSeqs{limit: int(keep) + 1, high: math.MaxUint64}
	// Without a filter, the range grows from the end until it holds enough messages.
	for high, width := last, 2*(keep+1); high >= first && len(newest.seqs) < newest.limit; width *= 2 {
		low := first
		if filter == "" && high-first > width {
			low = high - width
		}
		s.eachPlanned(filter, low, high, func(seq uint64) { newest.add(^seq) })
		high = low - 1
	}
	newest.trim()
	if len(newest.seqs) < newest.limit {
		return 0
	}
	return ^newest.seqs[keep]
}

// eachPlanned calls f, in no order, for the planned messages from low to high that match the filter ("" = all).
func (s *Stream) eachPlanned(filter string, low, high uint64, f func(seq uint64)) {
	var filters []string
	if filter != "" {
		filters = []string{filter}
	}
	stored := func(seq uint64) bool {
		more := seq <= high && seq < s.tail.Base()
		if more && !s.removalInFlight(seq) {
			f(seq)
		}
		return more
	}
	switch {
	case low >= s.tail.Base():
	case filter == "":
		s.fatalIf(s.planner.store.ScanKeys(s.ID, low, stored))
	default:
		s.storedMatches(filters, func(subject string, st record.SubjectStat) { s.storedSeqs(subject, st, low, stored) })
	}
	for seq := max(low, s.tail.Base()); seq <= high; seq++ {
		if m, _ := s.tail.peek(seq); m != nil && matchesAny(filters, m.Subject) && !s.removalInFlight(seq) {
			f(seq)
		}
	}
}
