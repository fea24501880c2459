package plan

import "github.com/holdfast-mq/holdfast/storage/record"

// tailProbe is how many entries of the tail cost about as much as a lookup in the subject index.
const tailProbe = 256

// removalInFlight reports whether the removal of seq is in flight.
func (s *Stream) removalInFlight(seq uint64) bool {
	_, ok := s.deleted.Get(seq)
	return ok
}

// Next returns the first message at or above from in the planned state, nil if none.
func (s *Stream) Next(from uint64) *record.Message {
	return s.nextPlanned(max(from, s.state.FirstSeq), s.state.LastSeq)
}

func (s *Stream) nextPlanned(from, last uint64) *record.Message {
	var found *record.Message
	for found == nil && from < s.tail.Base() && from <= last && s.planner.err == nil {
		found, from, _ = s.searchStore(min(s.occupancy.next("", from), s.tail.Base()), nil, stepRows)
		if found != nil && s.removalInFlight(found.Seq) {
			found = nil
		}
	}
	for seq := from; found == nil && seq <= last; seq++ {
		if _, ok := s.deleted.Get(seq); ok {
			continue
		}
		m, known := s.tail.Get(seq)
		if !known {
			break
		}
		found = m
	}
	return found
}

// prevPlanned returns the sequence of the last planned message of subject from low to upTo, 0 if none.
func (s *Stream) prevPlanned(subject string, upTo, low uint64) uint64 {
	low = max(low, s.state.FirstSeq, 1)
	for seq := upTo; seq >= max(s.tail.Base(), low); seq-- {
		m, _ := s.tail.peek(seq)
		if m == nil || m.Subject != subject {
			continue
		}
		if _, ok := s.deleted.Get(seq); !ok {
			return seq
		}
	}
	return s.prevStored(subject, min(upTo, s.tail.Base()-1), low)
}

// FirstOf returns the sequence of the oldest planned message of exactly this
// subject at or above from, 0 if none.
func (s *Stream) FirstOf(subject string, from uint64) uint64 {
	from = max(from, s.state.FirstSeq)
	if from >= s.tail.Base() {
		if seq := s.firstInTail(subject, from, min(from+tailProbe-1, s.state.LastSeq)); seq != 0 {
			return seq
		}
		from += tailProbe
	}
	for from = s.occupancy.next(subject, from); from <= s.applied.LastSeq; {
		seq, ok, err := s.planner.store.NextBySubject(s.ID, subject, from)
		if s.fatalIf(err) {
			return 0
		}
		if !ok || seq > s.applied.LastSeq {
			break
		}
		if !s.removalInFlight(seq) {
			return seq
		}
		from = seq + 1
	}
	return s.firstInTail(subject, max(from, s.applied.LastSeq+1), s.state.LastSeq)
}

func (s *Stream) firstInTail(subject string, from, last uint64) uint64 {
	for seq := max(from, s.tail.Base()); seq <= last; seq++ {
		if m, _ := s.tail.peek(seq); m != nil && m.Subject == subject && !s.removalInFlight(seq) {
			return seq
		}
	}
	return 0
}
