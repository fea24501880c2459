package plan

import "github.com/holdfast-mq/holdfast/storage/record"

// MaxShortGap is the longest gap that SkipTo keeps in the tail, one entry per sequence, if it has the choice.
const MaxShortGap = 4096

// SkipTo plans that the sequences up to last are used up without a message, the last of them at the given time or
// earlier. It costs nothing per sequence if every planned sequence is applied; otherwise the caller bounds the gap.
func (s *Stream) SkipTo(last uint64, at int64) {
	if last <= s.state.LastSeq {
		return
	}
	s.planner.markChanged(s)
	if s.state.LastSeq == s.applied.LastSeq && last-s.state.LastSeq > MaxShortGap {
		s.tail.Start(last + 1) // the store has all that the tail had
	} else {
		for range last - s.state.LastSeq {
			s.tail.Append(nil)
		}
	}
	s.state.LastSeq, s.state.LastTime = last, max(s.state.LastTime, at)
	if s.state.Messages == 0 {
		s.state.FirstSeq = last + 1
	}
}

// Import is Store for a message that has its sequence and time. The sequence is above the last one, and the gap before
// it is subject to SkipTo. The time may be earlier than that of the message before it.
func (s *Stream) Import(m *record.Message, id string) {
	latest := max(s.state.LastTime, m.Time)
	s.SkipTo(m.Seq-1, 0)
	s.addToStoreBatch(m, id)
	s.state.LastTime = latest
}
