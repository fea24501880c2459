//go:build planted_earlyack

package plan

// plantEarlyAck injects a bug that the tests must catch: operations that need a quorum are acknowledged when only the
// leader has fsynced them.
func plantEarlyAck(p *Planner, e *envelope) {
	for _, op := range e.ops {
		p.finishOp(op)
	}
	e.ops = nil
}
