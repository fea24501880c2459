package consumer

import (
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// resetConsumer is CONSUMER.RESET.
func (st *Set) resetConsumer(ac *api.Call) {
	var req jsapi.ResetRequest
	if len(ac.Body) > 0 {
		if err := json.Unmarshal(ac.Body, &req); err != nil {
			ac.Error(jsapi.NewError(jsapi.CodeInvalidJSON, err))
			return
		}
	}
	if _, asked := jsapi.HeaderGet(ac.Header, jsapi.HdrStreamIdentity); asked {
		st.addIdentity(ac)
	}
	o := &resetOp{set: st, ac: ac, seq: req.Seq, c: st.consumers[ac.Req.Consumer]}
	if o.c == nil || o.seq == 0 || o.c.cfg.DeliverPolicy != jsapi.DeliverByStartTime {
		st.SubmitCall(o, ac)
		return
	}
	since := jsapi.UnixNano(*o.c.cfg.OptStartTime)
	ac.Read(st.Plan(), func(s *plan.Stream) {
		var found bool
		o.startSeq, found = s.AppliedAt(since)
		if !found {
			o.startSeq = s.Applied().LastSeq + 1
		}
	}, func() { st.SubmitCall(o, ac) })
}

// resetOp replaces the cursor of a consumer and deletes its pending rows. The state machine follows only when that is
// applied, so a failed envelope leaves nothing to undo. In between the consumer delivers and writes nothing.
type resetOp struct {
	plan.OpBase
	set      *Set
	ac       *api.Call
	c        *consumer // the one that had the name when the call came, or nil
	seq      uint64    // 0 for the ack floor
	startSeq uint64    // first sequence at the consumer's start time
	// The results of Plan.
	cursor *record.ConsumerState
	err    *jsapi.Error
}

// Plan implements plan.Op.
func (o *resetOp) Plan(p *plan.Planner) uint64 {
	st, s := o.set, o.set.Plan()
	if s == nil || st.Gone {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.err = o.check()
	if o.err != nil {
		return st.DependsOn()
	}
	c := o.c
	c.syncMachine(st.scheduler)
	c.gatherNow(st.scheduler, p.OpenEnvelope())
	from := c.lowestNeeded()
	o.cursor = c.resetCursor(s, o.seq)
	c.reset = o.cursor
	p.Builder().Consumer(&command.ConsumerChange{
		Stream: st.Row.ID, Consumer: c.id, State: *o.cursor, Ranges: [][2]uint64{{1, max(s.State().LastSeq, 1)}},
	})
	if o.cursor.SkipTo > 0 {
		st.removeUnneededFrom(from)
	} else {
		st.removeUnneeded(from, o.cursor.Next-1)
	}
	return st.Changed(p)
}

// check finds the consumer and validates the sequence against its deliver policy.
func (o *resetOp) check() *jsapi.Error {
	c := o.set.consumers[o.ac.Req.Consumer]
	if c == nil || c.gone {
		return jsapi.NewError(jsapi.CodeConsumerNotFound)
	}
	reason := ""
	switch policy := c.cfg.DeliverPolicy; {
	case c.jobs != nil:
		reason = "not supported on a job queue; to forget leases and attempts, delete and recreate the consumer"
	case o.seq == 0, policy == jsapi.DeliverAll:
	case policy == jsapi.DeliverByStartSequence:
		if o.seq < c.cfg.OptStartSeq {
			reason = "below start seq"
		}
	case policy != jsapi.DeliverByStartTime:
		reason = "not allowed"
	case c != o.c: // startSeq is not this consumer's
		reason = "consumer was created meanwhile, retry"
	case o.seq < o.startSeq:
		reason = "below start time"
	}
	if reason != "" {
		return jsapi.NewError(jsapi.CodeConsumerInvalidReset, reason)
	}
	o.c = c
	return nil
}

// resetCursor returns the cursor that delivers seq next, or with 0 the message after the ack floor.
func (c *consumer) resetCursor(s *plan.Stream, seq uint64) *record.ConsumerState {
	switch {
	case seq != 0:
	case c.reset != nil:
		seq = c.reset.Next
	default:
		seq = c.machine.Info(c.set.scheduler.Clock.Now()).State.AckFloorStream + 1
	}
	cursor := &record.ConsumerState{Next: seq, DeliveredStream: seq - 1, AckFloorStream: seq - 1}
	last := s.Applied().LastSeq
	if c.cfg.DeliverPolicy == jsapi.DeliverLastPerSubject && c.set.Config().MaxMsgsPer != 1 && seq <= last {
		cursor.SkipTo = last
	}
	return cursor
}

// Done implements plan.Op.
func (o *resetOp) Done(*plan.Planner) {
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	c, e := o.c, o.set.scheduler
	if o.set.Gone { // its removal was planned meanwhile
		o.ac.Error(jsapi.NewError(jsapi.CodeStreamNotFound))
		return
	}
	if c.reset == o.cursor {
		c.reset = nil
	}
	c.machine.Reset(o.cursor, e.Clock.Now())
	c.skipTo = o.cursor.SkipTo
	c.finder.Filter(c.cfg.Filters(), c.skipTo)
	c.recount(e)
	c.afterCall(e, nil)
	o.set.whenCounted(o.ac, []*consumer{c}, o.reply)
}

func (o *resetOp) reply() {
	info := o.c.info(o.set.scheduler)
	info.Delivered.Consumer, info.Delivered.Stream = 0, o.cursor.DeliveredStream // it may have delivered since
	info.AckFloor.Consumer, info.AckFloor.Stream = 0, o.cursor.AckFloorStream
	o.ac.Answer(jsapi.ResetResponse{Response: jsapi.NewResponse(o.ac.Req.Verb), ConsumerInfo: info, ResetSeq: o.cursor.Next})
}

// Fail implements plan.Op.
func (o *resetOp) Fail(bool) { o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }
