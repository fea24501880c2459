package plan

import (
	"strings"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Admit counts size bytes against the admission budget. False means overload, and the caller must then reject the request
// with "too many requests" rather than drop it.
func (p *Planner) Admit(size int) bool {
	if p.budgetUsed+size > p.cfg.Budget {
		return false
	}
	p.budgetUsed += size
	return true
}

// Release undoes an Admit that is not followed by Submit. The Planner itself releases the Size of a submitted operation.
func (p *Planner) Release(size int) { p.budgetUsed -= size }

// Held is the sum of the sizes of admitted operations that are not done. Unlike budgetUsed, it includes the operations
// of AdmitInTransit, and leaves out the bytes of Stage.
func (p *Planner) Held() int { return p.budgetUsed - p.staged + p.inTransit }

// MaxStaged is the part of the budget that Stage may use.
func (p *Planner) MaxStaged() int { return p.cfg.Budget / 2 }

// Stage is Admit for bytes that wait for their client, not for a commit, such as the messages of an open atomic batch.
// Held leaves them out.
func (p *Planner) Stage(size int) bool {
	if p.staged+size > p.MaxStaged() || !p.Admit(size) {
		return false
	}
	p.staged += size
	return true
}

// Unstage undoes a Stage.
func (p *Planner) Unstage(size int) {
	p.staged -= size
	p.budgetUsed -= size
}

// SubmitStaged is Submit for an operation whose Size was counted by Stage.
func (p *Planner) SubmitStaged(op Op) {
	p.staged -= op.Base().Size
	p.Submit(op)
}

// sender is a client of one stream.
type sender struct {
	lane   record.StreamID
	client string
}

// AdmitOp is Admit for an operation whose Size and Lane are set. Past the budget it uses a reserve of another quarter, so
// that one flood does not get all other requests rejected. The reserve admits the operations of a stream whose backlog is
// smaller than the reserve's free space, and otherwise one operation at a time of each client. A client is identified by
// its reply subject up to the last token.
func (p *Planner) AdmitOp(op *OpBase, reply string) bool {
	if p.Admit(op.Size) {
		return true
	}
	free := p.cfg.Budget + p.cfg.Budget/4 - p.budgetUsed - op.Size
	if free < 0 {
		return false
	}
	// A stream whose backlog exceeds the free space is taken for the source of the flood. It must not use up the reserve,
	// so each of its clients gets only one operation at a time.
	if p.backlog.Bytes(op.Lane) > free || (op.Query && p.backlog.Bytes(queryLane(op.Lane)) > free) {
		from := sender{op.Lane, reply[:max(strings.LastIndexByte(reply, '.'), 0)]}
		if p.usingReserve[from] || free < 3*op.Size { // large messages leave room for small ones
			return false
		}
		p.usingReserve[from] = true
		op.reserved = new(from)
	}
	p.budgetUsed += op.Size
	return true
}

// AdmitInTransit admits an operation that was already on its way when its client was paused. Such operations have twice
// the budget to themselves, because they are in the node's memory anyway and no more of them follow.
func (p *Planner) AdmitInTransit(op *OpBase) bool {
	if p.inTransit+op.Size > 2*p.cfg.Budget {
		return false
	}
	p.inTransit += op.Size
	op.inTransit = true
	return true
}

// releaseBudget takes an operation that has ended out of the budget.
func (p *Planner) releaseBudget(op *OpBase) {
	if op.inTransit {
		p.inTransit -= op.Size
	} else {
		p.budgetUsed -= op.Size
	}
	op.Size = 0
	if op.reserved != nil {
		delete(p.usingReserve, *op.reserved)
		op.reserved = nil
	}
}
