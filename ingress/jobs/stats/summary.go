package stats

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// hourSlots is how many slots before the current one belong to the last hour, as in a Report.
const hourSlots = uint32(time.Hour / SlotLength)

// Counts are the main counts of a whole queue. Failed counts attempts, and Rejected publishes.
type Counts struct{ Done, Failed, Dead, Rejected uint64 }

func (c *Counts) add(other Counts) {
	*c = Counts{c.Done + other.Done, c.Failed + other.Failed, c.Dead + other.Dead, c.Rejected + other.Rejected}
}

type slotCounts struct {
	Counts

	number uint32
}

// Summary holds the statistics that a queue's info and a list of queues show.
type Summary struct {
	// Rejected counts all rejected publishes of the queue. LastRejection is nil if there was none.
	Rejected      uint64
	LastRejection *jsapi.JobRejection

	slots []slotCounts // of the last hour, in order
}

// ReadSummary returns the stored summary plus the counts in part, which are not saved yet. The last hour ends with
// part's slot.
func ReadSummary(rows Rows, part *Slot) *Summary {
	value, _ := rows.Get([]byte{rowkind.StatsSummary})
	s := decodeSummary(value)
	s.slots = slices.DeleteFunc(s.slots, func(c slotCounts) bool {
		return c.number+hourSlots < part.Number || c.number > part.Number
	})
	if part.Empty() {
		return s
	}
	s.Rejected += part.rejected
	if part.rejection != nil {
		s.LastRejection = part.rejection
	}
	if len(s.slots) == 0 || s.slots[len(s.slots)-1].number != part.Number {
		s.slots = append(s.slots, slotCounts{number: part.Number})
	}
	sum := part.tasks.sum()
	s.slots[len(s.slots)-1].add(Counts{sum.Done, sum.Failed, sum.Dead, part.rejected})
	return s
}

// LastHour returns the counts of the last hour.
func (s *Summary) LastHour() (sum Counts) {
	for _, c := range s.slots {
		sum.add(c.Counts)
	}
	return sum
}

// encode returns the summary row. No flag marks the last rejection: decodeSummary expects it if Rejected is above 0. That
// is the same condition as here, because Table.CountRejected counts at least one publish whenever it sets a rejection.
func (s *Summary) encode() []byte {
	b := codec.AppendUvarints(nil, s.Rejected)
	if last := s.LastRejection; last != nil {
		b = codec.AppendUvarints(b, uint64(last.Time.UnixNano()))
		b = codec.AppendField(codec.AppendField(b, last.Subject), last.Error)
	}
	for _, c := range s.slots {
		b = codec.AppendUvarints(b, uint64(c.number), c.Done, c.Failed, c.Dead, c.Rejected)
	}
	return b
}

func decodeSummary(value []byte) *Summary {
	d := codec.Reader{Rest: value}
	s := &Summary{Rejected: d.Uvarint()}
	if s.Rejected > 0 { // exactly then the row has a LastRejection; see encode
		s.LastRejection = &jsapi.JobRejection{
			Time: time.Unix(0, int64(d.Uvarint())).UTC(), Subject: d.Text(), Error: d.Text(),
		}
	}
	for len(d.Rest) > 0 {
		c := slotCounts{number: uint32(d.Uvarint())}
		d.Uvarints(&c.Done, &c.Failed, &c.Dead, &c.Rejected)
		s.slots = append(s.slots, c)
	}
	if d.Failed {
		*s = Summary{}
	}
	return s
}
