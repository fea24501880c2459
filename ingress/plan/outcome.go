package plan

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Durable records that the leader has fsynced the envelope with this number. It returns the operations whose envelope and
// all earlier ones are now on the leader's disk, each operation once. Operations behind a rejected envelope are never
// returned: the fence makes their envelope a no-op, even if it is on disk.
func (p *Planner) Durable(envelopeNumber uint64) []Op {
	for _, e := range p.inflight {
		e.durable = e.durable || e.number == envelopeNumber
	}
	if p.phase != planning {
		return nil
	}
	var ops []Op
	for _, e := range p.inflight {
		failed := e.ended && e.err != nil
		if !e.durable || failed {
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

// Ended records the outcome of a proposal. Outcomes may arrive in any order, and are handled in the order of the envelopes.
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

// handleOutcome applies an envelope that was committed. For one that failed, it starts a rebuild or suspends the Planner.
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
		for _, op := range e.ops { // the outcome is unknown, so they must not be planned again
			p.failOp(op, false)
		}
		p.Fatal(e.err)
		return
	}
	if p.phase == planning {
		p.phase = draining
	}
}

// applyEnvelope brings the Planner up to an envelope that the store has applied, and calls Done on its operations.
func (p *Planner) applyEnvelope(e *envelope) {
	p.appliedNumber = e.number
	if p.commitPolicy != nil {
		p.commitPolicy.Applied(e.proposedAt, len(e.ops))
	}
	for _, changed := range e.streams {
		changed.stream.applyEnvelope(p, e.number, &changed.state)
		p.listener.Resized(changed.stream)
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

// BarrierDone completes a rebuild after its barrier. It discards all planned state, starts the next epoch on the applied
// fence, and plans the operations of the failed envelopes and of the backlog, in arrival order.
func (p *Planner) BarrierDone(err error) {
	if p.phase != awaitingBarrier {
		return
	}
	if err != nil {
		p.Fatal(fmt.Errorf("barrier of a rebuild: %w", err))
		return
	}
	p.listener.Failed(p.openNumber) // the open envelope is discarded too
	ops := slices.Concat(p.failedOps, p.open.ops)
	slices.SortStableFunc(ops, func(a, b Op) int { return int(int64(a.Base().arrivalOrder) - int64(b.Base().arrivalOrder)) })
	p.failedOps = nil
	p.subjectMemo = memo[record.SubjectStat]{}
	p.jobRowMemo = memo[[]byte]{}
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

// nextEpoch starts an epoch on the applied fence. One term can have two Planners, if the notice that leadership was lost
// arrives after it was won again. The new epoch must therefore also exceed that of the applied fence.
func (p *Planner) nextEpoch() {
	p.base, p.ordinal = p.term.Base(), 0
	if p.base.Term == p.term.Number() {
		p.epoch = max(p.epoch, p.base.Epoch)
	}
	p.epoch++
}

// Expire fails the unfinished operations that arrived before the given time, with an unknown outcome. They stay planned,
// and a later Done must not reply again. While envelopes are being applied the delay is due to overload, so operations in
// the backlog are first offered a definite rejection (shedBacklog).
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

// Stop fails all unfinished operations at the end of the term. Those in flight have an unknown outcome. Those that were
// rejected, stale or never proposed were certainly not stored.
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
