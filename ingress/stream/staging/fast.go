package staging

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

const (
	// sharedFlow is how many messages the fast batches of a stream together may send per acknowledgement.
	sharedFlow = 500
	// flowShare is the ratio of the budget to the bytes of those messages. Clients keep a few such rounds in flight.
	flowShare = 8
)

// fastBatch is a fast batch until its last reply.
type fastBatch struct {
	handover.FastBatch

	s       *Stream
	expires int64
	pending int    // operations that are not done
	closed  bool   // its last operation is submitted
	failed  uint64 // the message whose error ends the batch, as planned; or 0
	ended   bool   // the last reply is sent
}

func (s *Stream) takeFast(o *publish.Op, reply, subject string) {
	c, valid := parseControl(subject)
	err := o.JoinBatch(s.env.Stream.Plan())
	b := s.fast[c.id]
	switch {
	case err != nil:
	case !valid:
		err = jsapi.NewError(jsapi.CodeBatchPublishInvalidPattern)
	case len(c.id) > maxID:
		err = jsapi.NewError(jsapi.CodeBatchPublishInvalidBatchID)
	case b == nil && (c.seq != 1 || c.action == actPing):
		err = jsapi.NewError(jsapi.CodeBatchPublishUnknownBatchID)
	case b == nil:
		b = s.openFast(handover.FastBatch{ID: strings.Clone(c.id), MaxFlow: c.flow, GapOK: c.gapOK})
		if b == nil {
			err = jsapi.NewError(jsapi.CodeBatchPublishTooManyInflight)
			break
		}
		b.Flow = b.flowLimit(o.Size)
		if len(s.fast) > 1 {
			b.Flow = 1
		}
	}
	switch {
	case err != nil:
		s.reject(reply, err)
	case !levelSupported(o):
		b.forget()
		s.reject(reply, jsapi.NewError(jsapi.CodeRequiredAPILevel))
	case !b.closed: // otherwise the client is about to get the last reply
		b.submit(o, reply, c)
	}
}

// Resume continues a fast batch of the previous leader. The stream need not be loaded.
func (s *Stream) Resume(state *handover.FastBatch) {
	if s.fast[state.ID] == nil {
		s.openFast(*state)
	}
}

// openFast returns a new batch, or nil if there are too many.
func (s *Stream) openFast(state handover.FastBatch) *fastBatch {
	if !s.countBatch(&s.env.Totals.fast, len(s.fast), fastPerStream, fastAll) {
		return nil
	}
	if !s.group.Planner.Stage(plan.EventOverhead) {
		s.env.Totals.fast.Add(-1)
		return nil
	}
	b := &fastBatch{FastBatch: state, s: s, expires: s.deadline()}
	s.fast[b.ID] = b
	s.group.Timers.Set(b, b.expires)
	return b
}

// submit turns a message into the batch's next operation.
func (b *fastBatch) submit(o *publish.Op, reply string, c control) {
	s := b.s
	op := &fastOp{OpBase: o.OpBase, b: b, reply: reply, seq: c.seq, action: c.action, size: o.Size}
	b.expires = s.deadline()
	if !s.group.Planner.AdmitOp(&op.OpBase, reply) {
		s.reject(reply, jsapi.NewError(jsapi.CodeStreamTooManyRequests)) // the next message shows a gap
		return
	}
	expected, got := b.Received+1, c.seq
	if c.action == actPing { // it has the sequence of the last message sent
		got = max(c.seq+1, expected)
	}
	if got != expected {
		op.gap = jsapi.AppendBatchGap(nil, expected, got)
	}
	switch {
	case got < expected, got > expected && !b.GapOK:
		op.action, op.seq = actCommitEnd, b.Received
	case c.action == actPing, c.action == actCommitEnd:
		op.seq = got - 1
	default:
		op.message = o
	}
	b.Received, b.closed = op.seq, op.action == actCommit || op.action == actCommitEnd
	if op.action == actStart {
		s.reply(reply, jsapi.AppendBatchAck(nil, 0, b.Flow))
	}
	b.pending++
	s.group.Planner.Submit(op)
}

// flowLimit returns the most messages of this size per acknowledgement.
func (b *fastBatch) flowLimit(size int) uint16 {
	shared := min(sharedFlow, b.s.group.Planner.Config().Budget/flowShare/size)
	return min(uint16(max(shared/max(len(b.s.fast), 1), 1)), b.MaxFlow)
}

// advanceFlow reports whether an acknowledgement is due after the message seq, and then adapts the flow.
func (b *fastBatch) advanceFlow(seq uint64, size int) bool {
	flow := uint64(b.Flow)
	if seq < b.Acked+flow {
		return false
	}
	b.Acked += (seq - b.Acked) / flow * flow
	b.Flow = min(max(b.flowLimit(size), b.Flow/2), 2*b.Flow)
	return true
}

// end sends the last reply.
func (b *fastBatch) end(reply string, body []byte) {
	b.ended = true
	b.forget()
	b.s.reply(reply, body)
}

// pubAck returns the reply to a batch that has ended after count messages.
func (b *fastBatch) pubAck(count uint64) *jsapi.PubAck {
	t := b.s.env.Stream.Target
	return &jsapi.PubAck{Stream: t.Config.Name, Domain: t.Domain, Seq: b.StreamSeq, BatchID: b.ID, BatchSize: int(count)}
}

// Due implements leader.Timer.
func (b *fastBatch) Due(now int64) {
	if b.pending > 0 {
		b.expires = b.s.deadline()
	}
	if b.expires > now && b.s.fast[b.ID] == b {
		b.s.group.Timers.Set(b, b.expires)
	} else {
		b.forget()
	}
}

// forget makes the batch unknown to later messages. Its submitted operations continue.
func (b *fastBatch) forget() {
	if s := b.s; s.fast[b.ID] == b {
		delete(s.fast, b.ID)
		s.env.Totals.fast.Add(-1)
		s.group.Planner.Unstage(plan.EventOverhead)
		s.group.Timers.Set(b, 0)
	}
}

// fastOp is one message of a fast batch, or its end, or a ping.
type fastOp struct {
	plan.OpBase

	b       *fastBatch
	message *publish.Op // nil if it stores nothing
	reply   string
	gap     []byte // the report of a gap before it, or nil
	seq     uint64 // of the batch's last message, this one included
	size    int
	action  action
	skipped bool
}

// Plan implements plan.Op.
func (o *fastOp) Plan(p *plan.Planner) (rests uint64) {
	b := o.b
	if o.message != nil {
		if o.seq <= b.failed { // the plan is being rebuilt
			b.failed = 0
		}
		o.skipped = b.ended || b.failed != 0
		if o.skipped {
			o.message.Unplan()
		} else {
			rests = o.message.Plan(p)
			if _, err := o.message.Result(); err != nil && !b.GapOK {
				b.failed = o.seq
			}
		}
	}
	if s := b.s.env.Stream.Plan(); s != nil {
		return max(rests, s.Rests()) // behind the earlier operations of the batch
	}
	return rests
}

// Done implements plan.Op.
func (o *fastOp) Done(p *plan.Planner) {
	b := o.b
	b.pending--
	if o.message != nil && !o.skipped {
		o.message.Done(p)
	}
	if b.ended || o.skipped {
		return
	}
	if o.gap != nil {
		b.s.reply(o.reply, o.gap)
	}
	switch {
	case o.message != nil && !o.report():
	case o.action == actCommit, o.action == actCommitEnd:
		b.end(o.reply, jsapi.AppendPubAck(nil, b.pubAck(o.seq)))
	case o.action == actPing:
		if o.gap != nil {
			b.advanceFlow(o.seq, o.size)
		}
		o.acknowledge()
	case b.advanceFlow(o.seq, o.size):
		o.acknowledge()
	}
}

func (o *fastOp) acknowledge() { o.b.s.reply(o.reply, jsapi.AppendBatchAck(nil, o.b.Acked, o.b.Flow)) }

// report handles the result of the message, and returns false if no further reply is due.
func (o *fastOp) report() bool {
	b := o.b
	ack, err := o.message.Result()
	if ack.Duplicate && o.action == actCommit && b.advanceFlow(o.seq, o.size) { // as JetStream does
		o.acknowledge()
	}
	first := o.seq == 1 && !b.GapOK // it gets the reply of an ordinary publish
	switch {
	case err != nil && first:
		b.end(o.reply, jsapi.AppendPubError(nil, ack.Stream, err))
	case err != nil:
		b.s.reply(o.reply, jsapi.AppendBatchError(nil, o.seq, err))
		if !b.GapOK || o.action == actCommit {
			b.end(o.reply, jsapi.AppendPubAck(nil, b.pubAck(o.seq-1)))
		}
	case ack.Duplicate && first && o.action == actCommit:
		ack.BatchID, ack.BatchSize = b.ID, 1
		b.end(o.reply, jsapi.AppendPubAck(nil, &ack))
	case ack.Duplicate:
		return true
	default:
		b.StreamSeq = ack.Seq
		return true
	}
	return false
}

// Fail implements plan.Op. Earlier messages may be in flight too, so the outcome is never certain.
func (o *fastOp) Fail(bool) {
	if b := o.b; !b.ended {
		err := jsapi.WithText(jsapi.CodeClusterNotAvail,
			fmt.Sprintf("%s: the batch is acknowledged up to message %d", publish.TextUnknown, b.Acked))
		b.end(o.reply, jsapi.AppendPubError(nil, b.s.env.Stream.Row.Name, err))
	}
}
