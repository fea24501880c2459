package plan

// progress is when Expire last saw that another envelope had been applied.
type progress struct {
	appliedNumber uint64
	at            int64
}

// shedBacklog calls Shed, a definite rejection, on the operations in the backlog that have that method and arrived before
// the given time. If no envelope was applied recently it does nothing, because the group may have another leader, which may
// have received them too.
func (p *Planner) shedBacklog(before int64) {
	if p.appliedNumber != p.progress.appliedNumber {
		p.progress = progress{p.appliedNumber, before}
	}
	if p.phase != planning || p.appliedNumber == 0 || before-p.progress.at > p.cfg.Timeout/2 {
		return
	}
	for op := range p.backlog.All() {
		if s, ok := op.(interface{ Shed() }); ok && op.Base().Arrived < before {
			s.Shed()
		}
	}
}
