package jobs

// Route follows a Peek whose job only some pulls may get. It chooses one of them for Take, and the worker avoid only if no
// other is free. If it returns false, none is free, and the owner must Move the job.
func (s *Scheduler) Route(job *Job, among Pulls, avoid uint64) bool {
	e, ok := s.index.peekedEntry(job)
	if !ok {
		return true // Take does nothing
	}
	choose := func(pulls Pulls) bool { return s.workflowWorkers.chooseAmong(pulls, &s.roster, &e, s.policy.clock) }
	if avoid != 0 && choose(otherPulls{among, avoid}) || choose(among) {
		return true
	}
	s.roster.takeTrialOffer(&e, s.policy.clock)
	s.lanes.open(e.lane).resumedNext = !e.resumed // it has had its turn, so many such jobs do not hold up the new ones
	return false
}

// otherPulls leaves out the pulls of one worker.
type otherPulls struct {
	Pulls

	except uint64
}

func (p otherPulls) Choose(accept func(worker uint64) bool, now int64) bool {
	return p.Pulls.Choose(func(worker uint64) bool { return worker != p.except && accept(worker) }, now)
}

// WorkerID returns the worker that holds the lease of a job, or 0 if there is none or it has no name.
func (s *Scheduler) WorkerID(seq uint64) uint64 {
	if l := s.leases.bySeq[seq]; l != nil {
		return l.holder.id
	}
	return 0
}
