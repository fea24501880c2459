package saved

import "maps"

// noteWaiting records that a job's save was just rejected.
func (g *Gate) noteWaiting(seq uint64) {
	g.waiting[seq] = g.rejectedAt
	if g.rejectedAt-g.prunedAt > int64(waitLasts) {
		g.prunedAt = g.rejectedAt
		maps.DeleteFunc(g.waiting, func(seq uint64, _ int64) bool { return !g.Waits(seq) })
	}
}

// Waits reports whether the latest save of a job was rejected so recently that its worker is probably repeating it.
func (g *Gate) Waits(seq uint64) bool {
	rejectedAt, ok := g.waiting[seq]
	return ok && g.now()-rejectedAt <= int64(waitLasts)
}

// CountWaiting counts the jobs that wait to save, among those for which running is true.
func (g *Gate) CountWaiting(running func(seq uint64) bool) (count uint64) {
	for seq := range g.waiting {
		if running(seq) && g.Waits(seq) {
			count++
		}
	}
	return count
}

// MayHavePostponed reports whether Postpone has recently returned this time or a later one for a task that saves state.
func (g *Gate) MayHavePostponed(task string, due int64) bool {
	return due <= g.lastDue && g.largestSave[task] > 0
}

// FullQuota returns a clause that names the quota which has last rejected a write.
func (g *Gate) FullQuota() string { return g.fullQuota }
