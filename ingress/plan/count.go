package plan

import "github.com/holdfast-mq/holdfast/storage/record"

// AppliedCount counts the applied messages at or above from that match one of the filters (none = all). It uses counters
// alone where they suffice. Otherwise it reads the sequences of the matching subjects that have messages on both sides of
// from or, without filters, the sequences on the shorter side of from.
//
// The store may be ahead of the applied state, which advances only when the Planner gets an envelope's outcome. Changes in
// flight are therefore taken from the overlays, so that a message is counted until the Listener is notified of its removal.
func (s *Stream) AppliedCount(from uint64, filters []string) uint64 {
	st := &s.applied
	from = max(from, st.FirstSeq)
	switch {
	case from > st.LastSeq || st.Messages == 0:
		return 0
	case len(filters) > 0:
		return s.countMatches(from, filters)
	case from == st.FirstSeq:
		return st.Messages
	case st.Messages == st.LastSeq-st.FirstSeq+1:
		return st.LastSeq - from + 1
	}
	return s.countAll(from)
}

// countMemo caches the last count without filters. A count from a higher sequence then scans only the difference, which
// helps because the consumers of a stream are loaded in the order of their cursors.
type countMemo struct {
	appliedNumber uint64 // it is valid while this is the last applied envelope
	from, count   uint64
}

func (s *Stream) countAll(from uint64) uint64 {
	st := &s.applied
	var n uint64
	switch memo := &s.countMemo; {
	case memo.appliedNumber == s.planner.appliedNumber && memo.from >= st.FirstSeq && memo.from > 0 && memo.from <= from:
		n = memo.count - min(memo.count, s.countRange(memo.from, from))
	case from-st.FirstSeq < st.LastSeq-from:
		n = st.Messages - min(st.Messages, s.countRange(st.FirstSeq, from))
	default:
		n = s.countRange(from, st.LastSeq+1)
	}
	s.countMemo = countMemo{s.planner.appliedNumber, from, n}
	return n
}

// countRange counts the applied messages from low to below high.
func (s *Stream) countRange(low, high uint64) uint64 {
	n := uint64(0)
	for seq := max(low, s.tail.Base()); seq < high; seq++ {
		if m, _ := s.tail.peek(seq); m != nil {
			n++
		}
	}
	end := min(high, s.tail.Base())
	if low >= end {
		return n
	}
	err := s.planner.store.ScanKeys(s.ID, low, func(seq uint64) bool {
		if seq >= end {
			return false
		}
		if _, gone := s.deleted.Get(seq); !gone {
			n++
		}
		return true
	})
	if err != nil {
		s.planner.Fatal(err)
	}
	s.deleted.All(func(seq uint64, _ string) bool {
		if seq >= low && seq < end {
			n++
		}
		return true
	})
	return n
}

// countMatches counts by the subject index, or by the messages if they are few.
func (s *Stream) countMatches(from uint64, filters []string) (n uint64) {
	if !isLiteral(filters) && s.preferScan(from) {
		n = s.countByScan(from, filters)
	} else if seqs, ok := s.rareMatches(filters); ok {
		n = s.countListed(from, seqs)
	} else {
		n = s.countByIndex(from, filters)
	}
	s.deleted.All(func(seq uint64, subject string) bool {
		if seq >= from && seq <= s.applied.LastSeq && matchesAny(filters, subject) {
			n++
		}
		return true
	})
	return n
}

// countByScan counts the applied matches whose removal is not in flight.
func (s *Stream) countByScan(from uint64, filters []string) (n uint64) {
	s.scanMatches(from, filters, func(seq uint64) bool {
		if !s.removalInFlight(seq) {
			n++
		}
		return true
	})
	return n
}

// countListed is countByScan for the messages of a list.
func (s *Stream) countListed(from uint64, seqs []uint64) (n uint64) {
	for _, seq := range seqs {
		if seq >= from && !s.removalInFlight(seq) && s.Get(seq) != nil {
			n++
		}
	}
	return n
}

// countByIndex is countByScan by the counters of the subjects. It reads the sequences only of a subject that has
// messages on both sides of from.
func (s *Stream) countByIndex(from uint64, filters []string) (n uint64) {
	unapplied := make(map[string]uint64)
	for seq := max(s.applied.LastSeq+1, s.state.FirstSeq, s.tail.Base()); seq <= s.state.LastSeq; seq++ {
		if m := s.Planned(seq); m != nil && matchesAny(filters, m.Subject) {
			unapplied[m.Subject]++
		}
	}
	from = max(from, s.state.FirstSeq)
	s.plannedMatches(filters, func(subject string, st record.SubjectStat) {
		switch {
		case st.Count == 0 || st.Last < from:
		case st.First >= from || from == s.state.FirstSeq:
			n += st.Count - unapplied[subject]
		default:
			s.fatalIf(s.planner.store.ScanSubject(s.ID, subject, from, func(seq uint64) bool {
				if seq <= s.applied.LastSeq && !s.removalInFlight(seq) {
					n++
				}
				return seq < s.applied.LastSeq
			}))
		}
	})
	return n
}

// AppliedCountLasts counts the subjects that match one of the filters (none = all) and whose last applied message up
// to upTo is at or above from: the history of a last_per_subject consumer.
func (s *Stream) AppliedCountLasts(from, upTo uint64, filters []string) (n uint64) {
	from = max(from, s.applied.FirstSeq)
	if from > upTo {
		return 0
	}
	s.plannedMatches(filters, func(subject string, st record.SubjectStat) {
		_, planned := s.subjects.Get(subject)
		spansLimit := st.Last > upTo && st.First <= upTo
		if planned || spansLimit {
			st.Last, _ = s.AppliedLastOf(subject, upTo)
		}
		if st.Last >= from && st.Last <= upTo {
			n++
		}
	})
	return n
}
