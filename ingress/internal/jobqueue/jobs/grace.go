package jobs

// maxGraces is how many outages can prolong a lease that its worker does not renew. It covers a rolling restart of three
// nodes, and keeps repeated failovers from holding the job of a dead worker forever.
const maxGraces = 3

// prolong moves the end of an expired lease if an outage may have kept its worker from renewing it, and reports whether
// it did.
func (s *Scheduler) prolong(l *lease) bool {
	until, began := s.owner.Grace(l.end, l.heard, int64(s.cfg.AckWait))
	if until = min(until, s.latestEnd(l)); until <= s.clock {
		return false
	}
	if l.heard < began {
		if l.graces == maxGraces {
			return false
		}
		l.graces++
	}
	l.end, l.heard = until, s.clock
	s.expiries.fix(l.index)
	s.putLease(l)
	return true
}
