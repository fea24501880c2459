package plan

import (
	"strings"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Admit counts size against the budget; false means overload: the request is
// refused with "too many requests", never dropped.
func (p *Planner) Admit(size int) bool {
	if p.held+size > p.cfg.Budget {
		return false
	}
	p.held += size
	return true
}

// Release gives back what Admit counted for something that is not an operation.
func (p *Planner) Release(size int) { p.held -= size }

// Held is the sum of the sizes of admitted operations that are not done.
func (p *Planner) Held() int { return p.held + p.inTransit }

// sender is a client of one stream.
type sender struct {
	lane   record.StreamID
	client string
}

// AdmitOp is Admit for an operation whose Size and Lane are set. So that a flood is rejected and others are not, a
// reserve of a quarter of the budget stays open to a stream that has less waiting than the reserve has free, and to
// one operation at a time of each client. A client is known by its reply subject up to the last token.
func (p *Planner) AdmitOp(op *OpBase, reply string) bool {
	if p.Admit(op.Size) {
		return true
	}
	free := p.cfg.Budget + p.cfg.Budget/4 - p.held - op.Size
	if free < 0 {
		return false
	}
	if p.backlog.Bytes(op.Lane) > free {
		from := sender{op.Lane, reply[:max(strings.LastIndexByte(reply, '.'), 0)]}
		if p.reserve[from] || free < 3*op.Size { // large messages leave room for small ones
			return false
		}
		p.reserve[from], op.reserved = true, new(from)
	}
	p.held += op.Size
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

// release takes an operation that has ended out of the budget.
func (p *Planner) release(op *OpBase) {
	if op.inTransit {
		p.inTransit -= op.Size
	} else {
		p.held -= op.Size
	}
	op.Size = 0
	if op.reserved != nil {
		delete(p.reserve, *op.reserved)
		op.reserved = nil
	}
}
