package plan

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/internal/fair"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// SetTimeLimit makes the Planner put operations aside while overtime returns true. Flush plans at least one.
func (p *Planner) SetTimeLimit(overtime func() bool) { p.overtime = overtime }

// Submit takes an operation that Admit has counted. It is planned now, or when there is room and time: in arrival
// order within its lane, and the lanes in turn.
func (p *Planner) Submit(op Op) {
	p.arrivals++
	op.Base().n = p.arrivals
	if p.backlog.Len() > 0 || p.overtime() || !p.room() {
		p.postpone(op)
		return
	}
	p.plan(op)
}

func (p *Planner) postpone(op Op) { p.backlog.Push(op.Base().Lane, op, op.Base().Size) }

// room reports whether an operation can be planned now. It proposes a full envelope if the window allows.
func (p *Planner) room() bool { return p.phase == planning && (!p.full() || p.seal()) }

// Runnable reports whether operations wait only for the next Flush.
func (p *Planner) Runnable() bool {
	return p.backlog.Len() > 0 && p.phase == planning && (!p.full() || len(p.inflight) < p.cfg.InFlight)
}

// Flush plans what waited, as far as room and time allow, and proposes what has formed, as far as the window allows.
// The owner calls it when it has no event left to feed.
func (p *Planner) Flush() {
	p.inlineRows = 0
	p.drainBacklog()
	for sealed := true; sealed; {
		sealed = p.seal()
	}
	if p.prefetch != nil && p.phase == planning {
		p.prefetch()
	}
	p.prefetch = nil
}

func (p *Planner) drainBacklog() {
	for p.backlog.Len() > 0 && p.room() {
		op := p.backlog.Pop()
		p.plan(op)
		if p.overtime() {
			p.backlog.Yield(op.Base().Lane)
			return
		}
	}
}

// takeBacklog removes and returns the operations that wait.
func (p *Planner) takeBacklog() []Op {
	ops := slices.Collect(p.backlog.All())
	p.backlog = fair.Queue[record.StreamID, Op]{}
	return ops
}
