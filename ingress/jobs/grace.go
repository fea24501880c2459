package jobs

// maxGraces is how many outages can prolong a lease that its worker does not renew. It covers a rolling restart of three
// nodes, and keeps repeated failovers from holding the job of a dead worker forever.
const maxGraces = 3

// prolongAfterOutage moves the end of an expired lease if an outage may have kept its worker from renewing it, and reports
// whether it did.
func (lt *leaseTable) prolongAfterOutage(l *lease) bool {
	until, began := lt.policy.owner.Grace(l.end, l.heardAt, int64(lt.policy.cfg.AckWait))
	until = min(until, lt.policy.latestEnd(l))
	if until <= lt.policy.clock {
		return false
	}
	if l.heardAt < began { // a new outage; being prolonged again for the same one costs no grace
		if l.graces == maxGraces {
			return false
		}
		l.graces++
	}
	l.end, l.heardAt = until, lt.policy.clock
	lt.expiries.fix(l.heapIndex)
	lt.putRow(l)
	return true
}
