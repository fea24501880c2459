package plan

import "github.com/holdfast-mq/holdfast/storage/record"

// tailProbe is how many entries of the tail cost about as much as a lookup in the subject index.
const tailProbe = 256

// removing reports whether the removal of seq is in flight.
func (s *Stream) removing(seq uint64) bool {
	_, ok := s.deleted.Get(seq)
	return ok
}

// Next returns the first message at or above from in the planned state, nil if none.
func (s *Stream) Next(from uint64) *record.Message {
	return s.next(max(from, s.state.FirstSeq), s.state.LastSeq)
}

func (s *Stream) next(from, last uint64) *record.Message {
	var found *record.Message
	for found == nil && from < s.tail.Base() && from <= last && s.p.err == nil {
		found, from, _ = s.searchStore(min(s.occupancy.next("", from), s.tail.Base()), nil, stepRows)
		if found != nil && s.removing(found.Seq) {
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

// prev returns the sequence of the last planned message of subject from low to upTo, 0 if none.
func (s *Stream) prev(subject string, upTo, low uint64) uint64 {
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
		seq, ok, err := s.p.store.NextBySubject(s.ID, subject, from)
		if s.failed(err) {
			return 0
		}
		if !ok || seq > s.applied.LastSeq {
			break
		}
		if !s.removing(seq) {
			return seq
		}
		from = seq + 1
	}
	return s.firstInTail(subject, max(from, s.applied.LastSeq+1), s.state.LastSeq)
}

func (s *Stream) firstInTail(subject string, from, last uint64) uint64 {
	for seq := max(from, s.tail.Base()); seq <= last; seq++ {
		if m, _ := s.tail.peek(seq); m != nil && m.Subject == subject && !s.removing(seq) {
			return seq
		}
	}
	return 0
}
