package plan

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Durable takes the news that the leader has fsynced the envelope of a tick. It
// returns the operations that are on its disk with all they were planned on: those
// of the envelopes up to the first that is not, each once. One behind an envelope
// that was refused is never among them: the fence makes it a no-op, so it counts for
// nothing that it is on the disk.
func (p *Planner) Durable(envelopeNumber uint64) []Op {
	for _, e := range p.inflight {
		e.durable = e.durable || e.number == envelopeNumber
	}
	if p.phase != planning {
		return nil
	}
	var ops []Op
	for _, e := range p.inflight {
		if !e.durable || e.ended && e.err != nil {
			break
		}
		if !e.durableReported {
			e.durableReported = true
			ops = append(ops, e.ops...)
			plantEarlyAck(p, e)
		}
	}
	return ops
}

// Ended takes the outcome of a proposal.
func (p *Planner) Ended(r Result) {
	for _, e := range p.inflight {
		if e.number == r.Tick {
			e.ended, e.err = true, r.Err
		}
	}
	for len(p.inflight) > 0 && p.inflight[0].ended {
		e := p.inflight[0]
		p.inflight[0] = nil
		p.inflight = p.inflight[1:]
		p.handleOutcome(e)
	}
	if p.phase == draining && len(p.inflight) == 0 {
		p.requestBarrier()
	}
}

func (p *Planner) handleOutcome(e *envelope) {
	switch {
	case e.err == nil:
		p.applyEnvelope(e)
		return
	case errors.Is(e.err, record.ErrStalePlan), errors.Is(e.err, record.ErrRefused):
		p.failedOps = append(p.failedOps, e.ops...)
		p.listener.Failed(e.number)
	case errors.Is(e.err, record.ErrNotLeader):
		p.failedOps = append(p.failedOps, e.ops...)
		p.Fatal(e.err)
		return
	default:
		for _, op := range e.ops { // may be committed, or not: said so, and never planned again
			p.failOp(op, false)
		}
		p.Fatal(e.err)
		return
	}
	if p.phase == planning {
		p.phase = draining
	}
}

func (p *Planner) applyEnvelope(e *envelope) {
	p.appliedNumber = e.number
	if p.commitPolicy != nil {
		p.commitPolicy.Applied(e.proposedAt, len(e.ops))
	}
	for _, changed := range e.streams {
		changed.stream.applyEnvelope(p, e.number, &changed.state)
	}
	p.listener.Applied(e.number)
	for _, op := range e.ops {
		p.finishOp(op)
	}
	for _, changed := range e.streams {
		p.listener.Stored(changed.stream)
	}
	for _, changed := range e.streams {
		changed.stream.evictTail(p)
	}
}

func (p *Planner) requestBarrier() {
	p.phase = awaitingBarrier
	p.notify.Barrier()
}

// BarrierDone goes on after the barrier of a rebuild: all planned state is
// dropped, the next epoch begins on the fence applied now, and the operations of
// failed envelopes and those that waited are planned, in arrival order.
func (p *Planner) BarrierDone(err error) {
	if p.phase != awaitingBarrier {
		return
	}
	if err != nil {
		p.Fatal(fmt.Errorf("barrier of a rebuild: %w", err))
		return
	}
	p.listener.Failed(p.openNumber) // what the forming envelope had gathered goes with it
	ops := slices.Concat(p.failedOps, p.open.ops)
	slices.SortStableFunc(ops, func(a, b Op) int { return int(int64(a.Base().arrivalOrder) - int64(b.Base().arrivalOrder)) })
	p.failedOps, p.subjectMemo, p.jobRowMemo = nil, memo[record.SubjectStat]{}, memo[[]byte]{}
	p.recentJobs = recentJobs{} // an envelope that failed may have removed some after all
	for _, op := range append(ops, p.takeBacklog()...) {
		p.addToBacklog(op)
	}
	for id, s := range p.streams {
		if s.lastChangedIn > p.appliedNumber && !s.discardPlan(p) {
			p.Forget(id)
		}
	}
	if p.phase == suspended {
		return
	}
	p.listener.Rebuilt()
	p.phase = planning
	p.nextEpoch()
	p.openEnvelope()
	p.drainBacklog()
}

// nextEpoch begins an epoch on the fence that is applied now. A term can be
// entered twice (news of its loss came after it was won again), so the base's
// epoch counts too.
func (p *Planner) nextEpoch() {
	p.base, p.ordinal = p.term.Base(), 0
	if p.base.Term == p.term.Number() {
		p.epoch = max(p.epoch, p.base.Epoch)
	}
	p.epoch++
}

// Expire answers the operations that arrived before the given time and still
// wait: their outcome is unknown. They stay planned; a later Done gives no second reply.
// While envelopes are being applied, the wait is due to overload, and operations that can be are shed instead.
func (p *Planner) Expire(before int64) {
	p.shedBacklog(before)
	for _, e := range p.inflight {
		p.expireOps(slices.Values(e.ops), before)
	}
	p.expireOps(slices.Values(p.open.ops), before)
	p.expireOps(slices.Values(p.failedOps), before)
	p.expireOps(p.backlog.All(), before)
}

func (p *Planner) expireOps(ops iter.Seq[Op], before int64) {
	for op := range ops {
		if b := op.Base(); b.Arrived < before && !b.failed {
			b.failed = true
			op.Fail(false)
		}
	}
}

func (p *Planner) failOp(op Op, certain bool) {
	p.releaseBudget(op.Base())
	if !op.Base().failed {
		op.Base().failed = true
		op.Fail(certain)
	}
}

// Stop ends the plan with the term: what is in flight has an unknown outcome,
// what was refused, stale or never proposed was certainly not stored.
func (p *Planner) Stop() {
	for _, e := range p.inflight {
		certain := e.ended && e.err != nil && !errors.Is(e.err, record.ErrUnknownOutcome)
		for _, op := range e.ops {
			p.failOp(op, certain)
		}
	}
	for _, ops := range [][]Op{p.failedOps, p.open.ops, p.takeBacklog()} {
		for _, op := range ops {
			p.failOp(op, true)
		}
	}
	p.inflight, p.failedOps = nil, nil
	p.Fatal(record.ErrClosed)
	p.cancelReads()
}
