package streamcopy

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// archivedConsumer is the JSON of a consumer's entry.
type archivedConsumer struct {
	Config *jsapi.ConsumerConfig `json:"config"`
	State  *archivedState        `json:"state"`
	Extra  extraState            `json:"holdfast,omitzero"`
}

type archivedState struct {
	Delivered position `json:"delivered"`
	AckFloor  position `json:"ack_floor"`
	// Pending has the unacknowledged messages, by stream sequence.
	Pending map[uint64]archivedPending `json:"pending,omitempty"`
	// Redelivered counts the deliveries after the first. A message that is here but not pending has reached max_deliver.
	Redelivered map[uint64]uint64 `json:"redelivered,omitempty"`
}

type position struct {
	Consumer uint64 `json:"consumer_seq"`
	Stream   uint64 `json:"stream_seq"`
}

type archivedPending struct {
	// Sequence is the consumer sequence of the first delivery.
	Sequence uint64 `json:"Sequence"`
	// Timestamp is when the ack wait began. A delayed nak moves it, so that the wait ends with the delay.
	Timestamp int64 `json:"Timestamp"`
}

// extraState is the state that nats-server's format has no place for.
type extraState struct {
	Created time.Time `json:"created,omitzero"`
	// Skipped is how far the cursor has moved past the last delivery.
	Skipped uint64 `json:"skipped,omitempty"`
	// SkipTo is that of record.ConsumerState.
	SkipTo uint64 `json:"skip_to,omitempty"`
	// Acked are the messages that were acknowledged ahead of the cursor.
	Acked []uint64 `json:"acked,omitempty"`
	// Latest has the consumer sequence of the last delivery of each redelivered message. Only its holder may nak the
	// message or extend the ack wait.
	Latest map[uint64]uint64 `json:"latest,omitempty"`
}

// ackWait returns how long a consumer waits for the ack of a delivery, in nanoseconds. The first delivery is 1.
func ackWait(cfg *jsapi.ConsumerConfig, delivery uint32) int64 {
	if n := len(cfg.BackOff); n > 0 {
		return int64(cfg.BackOff[min(max(int(delivery), 1), n)-1])
	}
	return int64(cfg.AckWait)
}

// archiveConsumer converts a consumer without its pending rows, which addPending takes.
func archiveConsumer(d *plan.ConsumerDescription, cur *record.ConsumerState, lastSeq uint64) *archivedConsumer {
	passed := min(max(cur.Next, 1)-1, lastSeq)
	return &archivedConsumer{
		Config: d.Config,
		State: &archivedState{
			Delivered: position{cur.DeliveredConsumer, passed},
			AckFloor:  position{min(cur.AckFloorConsumer, cur.DeliveredConsumer), min(cur.AckFloorStream, passed)},
			Pending:   make(map[uint64]archivedPending), Redelivered: make(map[uint64]uint64),
		},
		Extra: extraState{
			Created: d.Created, Skipped: passed - min(cur.DeliveredStream, passed), SkipTo: cur.SkipTo,
			Latest: make(map[uint64]uint64),
		},
	}
}

func (c *archivedConsumer) addPending(p *record.Pending) {
	st := c.State
	switch p.Kind {
	case record.PendingSettled:
		c.Extra.Acked = append(c.Extra.Acked, p.Seq)
	case record.PendingExhausted:
		st.Redelivered[p.Seq] = uint64(p.Count)
	case record.PendingAck, record.PendingNak:
		st.Pending[p.Seq] = archivedPending{p.ConsumerSeq, p.Due - ackWait(c.Config, p.Count)}
		if p.Count > 1 {
			st.Redelivered[p.Seq], c.Extra.Latest[p.Seq] = uint64(p.Count-1), p.LastSeq
		}
		// nats-server rejects a pending message outside of these two.
		st.AckFloor.Stream, st.Delivered.Stream = min(st.AckFloor.Stream, p.Seq-1), max(st.Delivered.Stream, p.Seq)
	}
}

// valid reports whether the positions are in order.
func (st *archivedState) valid() bool {
	for seq := range st.Pending {
		if seq == 0 || seq > st.Delivered.Stream {
			return false
		}
	}
	return st.AckFloor.Consumer <= st.Delivered.Consumer && st.AckFloor.Stream <= st.Delivered.Stream &&
		max(st.Delivered.Consumer, st.Delivered.Stream) <= jsapi.MaxFirstSeq
}

// rows returns the cursor and the pending rows of a consumer whose configuration and state are valid.
func (c *archivedConsumer) rows(now int64) (record.ConsumerState, []record.Pending) {
	cfg, st := c.Config, c.State
	cur := record.ConsumerState{
		Next: st.Delivered.Stream + 1, SkipTo: c.Extra.SkipTo,
		DeliveredConsumer: st.Delivered.Consumer, AckFloorConsumer: st.AckFloor.Consumer, AckFloorStream: st.AckFloor.Stream,
		DeliveredStream: max(st.Delivered.Stream-min(c.Extra.Skipped, st.Delivered.Stream), st.AckFloor.Stream),
	}
	if cfg.DeliverPolicy == jsapi.DeliverByStartSequence && cfg.OptStartSeq > cur.Next { // beyond the stream's end
		cur.Next, cur.DeliveredStream, cur.AckFloorStream = cfg.OptStartSeq, cfg.OptStartSeq-1, cfg.OptStartSeq-1
	}
	if cfg.AckPolicy == jsapi.AckNone {
		return cur, nil
	}
	rows := make([]record.Pending, 0, len(st.Pending))
	for seq, p := range st.Pending {
		row := record.Pending{
			Seq: seq, ConsumerSeq: p.Sequence, LastSeq: max(p.Sequence, c.Extra.Latest[seq]),
			Delivered: min(max(p.Timestamp, 1), now),
			Count:     uint32(min(st.Redelivered[seq], math.MaxInt32)) + 1, Kind: record.PendingAck,
		}
		row.Due = jsapi.After(max(p.Timestamp, 1), ackWait(cfg, row.Count))
		if p.Timestamp > now {
			row.Kind = record.PendingNak
		}
		rows, cur.AckFloorStream = append(rows, row), min(cur.AckFloorStream, seq-1)
	}
	for seq := range st.Redelivered {
		if _, pending := st.Pending[seq]; !pending && cfg.MaxDeliver > 0 && seq > 0 && seq < cur.Next {
			count := uint32(min(cfg.MaxDeliver, math.MaxInt32))
			rows = append(rows, record.Pending{Seq: seq, Count: count, Kind: record.PendingExhausted})
			cur.Redelivered++
		}
	}
	for _, seq := range c.Extra.Acked {
		if seq >= cur.Next {
			rows = append(rows, record.Pending{Seq: seq, Kind: record.PendingSettled})
		}
	}
	slices.SortFunc(rows, func(a, b record.Pending) int { return cmp.Compare(a.Seq, b.Seq) })
	return cur, slices.Compact(rows)
}
