package jobs

// Route is called after Peek has returned a job that only the pulls in among may get. It chooses one of these pulls for
// Take, and uses the worker avoid only if no other worker is free. If it returns false, no pull is free, and the owner must
// Move the job.
func (s *Scheduler) Route(job *Job, among Pulls, avoid uint64) bool {
	e, ok := s.index.peekedEntry(job)
	if !ok {
		return true // Take does nothing
	}
	choose := func(pulls Pulls) bool { return s.workflowWorkers.chooseAmong(pulls, &s.roster, &e, s.policy.clock) }
	choseAnother := avoid != 0 && choose(otherPulls{among, avoid})
	if choseAnother || choose(among) {
		return true
	}
	s.roster.takeTrialOffer(&e, s.policy.clock)
	s.lanes.open(e.lane).resumedNext = !e.resumed // this counts as a turn, so that many such jobs do not delay new jobs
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
