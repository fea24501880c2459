package plan

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/plan/fair"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// SetTimeLimit makes operations wait in the backlog while overtime returns true. Flush still plans at least one.
func (p *Planner) SetTimeLimit(overtime func() bool) { p.overtime = overtime }

// Submit takes an operation that Admit has counted, and plans it. The operation waits in the backlog instead if others wait
// there, the owner's time slice is over, or the open envelope cannot take it. Flush then plans it: in arrival order within
// its lane, and the lanes in turn.
func (p *Planner) Submit(op Op) {
	p.arrivals++
	op.Base().arrivalOrder = p.arrivals
	if p.commitPolicy != nil {
		p.commitPolicy.Arrived()
	}
	if p.followsBacklog(op.Base()) || p.overtime() || !p.makeRoom() {
		p.addToBacklog(op)
		return
	}
	p.planOp(op)
}

// maxOrderedQueries is how many queries wait in order with the changes of their lanes. Further ones may overtake those.
const maxOrderedQueries = 32

// queryLane returns the separate lane for the queries of a stream that need not keep their order.
func queryLane(lane record.StreamID) record.StreamID { return lane ^ 1<<31 }

// waitingLane returns the lane of the backlog that has the operation.
func (b *OpBase) waitingLane() record.StreamID {
	if b.Query && !b.ordered {
		return queryLane(b.Lane)
	}
	return b.Lane
}

// followsBacklog reports whether an operation has to wait for others. A query waits only to keep its order, so that queries
// are planned in the time slice of their caller, and do not accumulate.
func (p *Planner) followsBacklog(b *OpBase) bool {
	if b.Query {
		return p.backlog.Has(b.Lane) && p.orderedQueries < maxOrderedQueries
	}
	return p.backlog.Len() > 0
}

func (p *Planner) addToBacklog(op Op) {
	b := op.Base()
	b.ordered = b.Query && p.followsBacklog(b)
	if b.ordered {
		p.orderedQueries++
	}
	p.backlog.Push(b.waitingLane(), op, b.Size)
}

// makeRoom reports whether an operation can be planned now. If the open envelope is full, it tries to propose it first.
func (p *Planner) makeRoom() bool {
	if p.phase != planning {
		return false
	}
	if p.full() {
		return p.sealAndPropose()
	}
	return true
}

// Runnable reports whether operations wait only for the next Flush.
func (p *Planner) Runnable() bool {
	return p.backlog.Len() > 0 && p.phase == planning && (!p.full() || len(p.inflight) < p.cfg.InFlight)
}

// Flush plans operations from the backlog while there is space and time, and then proposes the open envelope if
// Config.InFlight and the commit policy allow. The owner calls it at the end of each turn.
func (p *Planner) Flush() {
	p.inlineRows = 0
	p.drainBacklog()
	p.proposeReady()
	if p.prefetch != nil && p.phase == planning {
		p.prefetch()
	}
	p.prefetch = nil
}

func (p *Planner) drainBacklog() {
	for p.backlog.Len() > 0 && p.makeRoom() {
		op := p.backlog.Pop()
		if op.Base().ordered {
			p.orderedQueries--
		}
		p.planOp(op)
		if p.overtime() {
			p.backlog.Yield(op.Base().waitingLane())
			return
		}
	}
}

// takeBacklog removes and returns the operations that wait.
func (p *Planner) takeBacklog() []Op {
	ops := slices.Collect(p.backlog.All())
	p.backlog, p.orderedQueries = fair.Queue[record.StreamID, Op]{}, 0
	return ops
}
