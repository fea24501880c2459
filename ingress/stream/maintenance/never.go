package maintenance

import (
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// ageCursor lets max_age pass over the messages that are exempt from it, once per term. Every message below seq is one
// of those, and no message from seq on is older than time.
type ageCursor struct {
	seq  uint64
	time int64
}

// oldest returns a time that no message which max_age may remove is older than, or 0 if there is no such message.
func (c ageCursor) oldest(st record.StreamState) int64 {
	switch {
	case st.Messages == 0 || c.seq > st.LastSeq:
		return 0
	case c.seq <= st.FirstSeq:
		return st.FirstTime
	}
	return c.time
}

// searchRows bounds one search for the next message across deleted ones.
const searchRows = 1024

// expireAround is one step of max_age on a stream with exempt messages. It removes messages up to a time, and moves
// o.cursor. It looks at applied messages only.
func (o *expireOp) expireAround(s *plan.Stream, until int64) {
	c, step := &o.cursor, newStep(s, timerStep)
	for !step.spent() {
		m, next := s.Search(max(c.seq, s.State().FirstSeq), nil, searchRows)
		if m == nil {
			c.seq = next
			if next <= s.Applied().LastSeq {
				break
			}
			c.time = s.Applied().LastTime + 1
			return
		}
		c.seq, c.time = m.Seq, m.Time
		if !o.t.st.Target.Exempt(m) {
			if s.Timeline().Shift(m.Time) > until {
				return
			}
			o.t.expire(s, m, &o.out, step)
		}
		step.count(m)
		c.seq++
	}
	o.more = true
}
