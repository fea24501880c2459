package staging

import (
	"fmt"
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

// MaxAtomicBytes bounds the sum of the sizes of an atomic batch's operations. The batch is one Raft entry, for which the
// other streams of its group wait.
const MaxAtomicBytes = 16 << 20

// The values of Nats-Batch-Commit.
const (
	commitWith    = "1"   // the message is the last of the batch
	commitWithout = "eob" // the message is not stored
)

// atomicBatch is an atomic batch before its commit.
type atomicBatch struct {
	s        *Stream
	id       string
	ops      []*publish.Op
	messages []*ports.Msg // as they arrived, for Export
	bytes    int          // staged in the planner
	expires  int64
	// failure is why the messages were dropped. It waits for a message of the batch that has a reply subject.
	failure *jsapi.Error
}

func (s *Stream) takeAtomic(o *publish.Op, m *ports.Msg) {
	b, err := s.findAtomic(o)
	if err == nil {
		err = b.add(o, m)
	}
	switch {
	case err != nil:
		s.reject(m.Reply, err)
	case o.Headers().BatchCommit != nil:
		b.commit(o)
	default:
		s.reply(m.Reply, nil)
	}
}

// findAtomic returns the batch of a message, and opens it for the first one.
func (s *Stream) findAtomic(o *publish.Op) (*atomicBatch, *jsapi.Error) {
	h := o.Headers()
	if err := o.JoinBatch(s.env.Stream.Plan()); err != nil {
		return nil, err
	}
	if len(h.BatchID) > maxID {
		return nil, jsapi.NewError(jsapi.CodeAtomicPublishInvalidBatchID)
	}
	seq, ok := h.BatchSeq()
	if !ok || seq == math.MaxUint64 {
		return nil, jsapi.NewError(jsapi.CodeAtomicPublishMissingSeq)
	}
	b := s.atomic[string(h.BatchID)]
	if b != nil && b.failure != nil && seq == 1 {
		b.drop()
		b = nil
	}
	switch {
	case b != nil:
		return b, nil
	case seq != 1:
		if err := s.checkLength(h); err != nil {
			return nil, err
		}
		return nil, jsapi.NewError(jsapi.CodeAtomicPublishIncompleteBatch)
	case !s.countBatch(&s.env.Totals.atomic, len(s.atomic), atomicPerStream, atomicAll):
		return nil, jsapi.NewError(jsapi.CodeAtomicPublishTooManyInflight)
	}
	b = &atomicBatch{s: s, id: string(h.BatchID)}
	s.atomic[b.id] = b
	s.group.Timers.Set(b, s.deadline())
	return b, nil
}

// checkLength rejects a message that makes its batch too long.
func (s *Stream) checkLength(h *jsapi.PublishHeaders) *jsapi.Error {
	length, _ := h.BatchSeq()
	if string(h.BatchCommit) == commitWithout {
		length--
	}
	if limit := positive(s.limits().MaxMessages, defaultAtomicMessages); length > uint64(limit) {
		return jsapi.NewError(jsapi.CodeAtomicPublishTooLargeBatch, limit)
	}
	return nil
}

// add stages the next message, or ends the batch with an error.
func (b *atomicBatch) add(o *publish.Op, m *ports.Msg) *jsapi.Error {
	b.expires = b.s.deadline()
	if b.failure == nil {
		if reason, err := b.checkNext(o); err != nil {
			b.drop()
			b.advise(reason)
			return err
		}
		b.failure = b.reserve(o.Size)
	}
	if b.failure == nil {
		b.ops, b.messages = append(b.ops, o), append(b.messages, m)
	} else if m.Reply != "" || o.Headers().BatchCommit != nil {
		b.drop()
	}
	return b.failure
}

// checkNext returns why a message cannot continue the batch, and the reason for the advisory if there is one.
func (b *atomicBatch) checkNext(o *publish.Op) (reason string, err *jsapi.Error) {
	h := o.Headers()
	switch seq, _ := h.BatchSeq(); {
	case h.BatchCommit != nil && string(h.BatchCommit) != commitWith && string(h.BatchCommit) != commitWithout:
		return "", jsapi.NewError(jsapi.CodeAtomicPublishInvalidBatchCommit)
	case !levelSupported(o):
		return jsapi.BatchUnsupported, jsapi.NewError(jsapi.CodeRequiredAPILevel)
	case seq != uint64(len(b.ops))+1, seq == 1 && string(h.BatchCommit) == commitWithout:
		return jsapi.BatchIncomplete, jsapi.NewError(jsapi.CodeAtomicPublishIncompleteBatch)
	}
	return jsapi.BatchLarge, b.s.checkLength(h)
}

// reserve counts a message in the budget. If that fails, it frees the earlier ones at once.
func (b *atomicBatch) reserve(size int) (err *jsapi.Error) {
	p := b.s.group.Planner
	switch limit := min(MaxAtomicBytes, p.MaxStaged()); {
	case b.bytes+size > limit:
		b.advise(jsapi.BatchLarge)
		err = jsapi.WithText(jsapi.CodeAtomicPublishTooLargeBatch, fmt.Sprintf(
			"atomic publish batch is too large: message %d takes it past the limit of %d bytes; publish smaller batches",
			len(b.ops)+1, limit))
	case !p.Stage(size):
		b.advise(jsapi.BatchIncomplete)
		err = jsapi.WithText(jsapi.CodeAtomicPublishTooManyInflight,
			"atomic publish too many inflight: the memory for uncommitted messages is full; retry the batch")
	default:
		b.bytes += size
		return nil
	}
	b.free()
	return err
}

// commit submits the batch, whose last staged message is o.
func (b *atomicBatch) commit(o *publish.Op) {
	members := b.ops
	if string(o.Headers().BatchCommit) == commitWithout {
		members = members[:len(members)-1]
	}
	op := publish.NewAtomic(b.id, members, o)
	op.Size, b.bytes = b.bytes, 0
	b.drop()
	op.CountUnacked(b.s.env.Unacked)
	b.s.group.Planner.SubmitStaged(op)
}

// Due implements leader.Timer.
func (b *atomicBatch) Due(now int64) {
	if b.expires > now {
		b.s.group.Timers.Set(b, b.expires)
		return
	}
	if b.drop(); b.failure == nil {
		b.advise(jsapi.BatchTimeout)
	}
}

func (b *atomicBatch) free() {
	b.s.group.Planner.Unstage(b.bytes)
	b.ops, b.messages, b.bytes = nil, nil, 0
}

func (b *atomicBatch) drop() {
	if s := b.s; s.atomic[b.id] == b {
		b.free()
		delete(s.atomic, b.id)
		s.env.Totals.atomic.Add(-1)
		s.group.Timers.Set(b, 0)
	}
}

// advise reports that the batch was abandoned, unless reason is empty.
func (b *atomicBatch) advise(reason string) {
	if name := b.s.env.Stream.Row.Name; reason != "" {
		b.s.env.Advise(jsapi.SubjectBatchAbandoned+name, &jsapi.BatchAbandonedAdvisory{
			Event: leader.Event(jsapi.AdvisoryBatchAbandoned), Stream: name, BatchID: b.id, Reason: reason,
		})
	}
}
