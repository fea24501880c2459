package jobs

// Some jobs can run only on a worker that supports workflows. They first wait in the ordinary lanes, so they cost nothing
// extra if all workers have that support. If such a job is next while only other workers are free, it moves to the reserved
// lane of its tenant and priority. Reserved lanes take turns like ordinary lanes, but only while a supporting worker is
// free, so each job is skipped only once.

// WorkflowPulls are the waiting pulls that announce support for workflows.
type WorkflowPulls = interface {
	Pulls
	// Count returns their number, and that of the other pulls.
	Count() (supporting, others int)
	// WithVersions returns the pulls whose jsapi.NextRequest.Versions match.
	WithVersions(match func(versions string) bool) Pulls
}

// workflowWorkers chooses among the workers that support workflows.
type workflowWorkers struct {
	pulls    WorkflowPulls  // may be nil
	draining *workerProcess // as of the last Peek
}

func (w workflowWorkers) waitingPulls() (supporting int) {
	if w.pulls != nil {
		supporting, _ = w.pulls.Count()
	}
	return supporting
}

// chooseWorker chooses the worker of a job by the rules of a roster, and reports whether there is one.
func (w workflowWorkers) chooseWorker(r *roster, e *entry, now int64) bool {
	return w.chooseAmong(w.pulls, r, e, now)
}

func (w workflowWorkers) chooseAmong(pulls Pulls, r *roster, e *entry, now int64) bool {
	if e.suspect() && e.at > now {
		return r.chooseIdle(pulls, now)
	}
	return r.chooseAdmitting(pulls, e.suspicion, w.draining, now)
}

// Reserve is called after Peek has returned a job that needs a worker with support for workflows. It chooses such a worker
// for Take, and returns false. If none is free, it moves the job to its reserved lane, and returns true.
func (s *Scheduler) Reserve(job *Job) bool {
	e, ok := s.index.peekedEntry(job)
	if !ok || s.workflowWorkers.chooseWorker(&s.roster, &e, s.policy.clock) {
		return false
	}
	s.roster.takeTrialOffer(&e, s.policy.clock)
	source := s.lanes.removeEntry(&e)
	source.resumedNext = !e.resumed
	s.lanes.updateTurn(source)
	if e.lane.reserved && e.at <= s.policy.clock { // a supporting worker is free, but does not admit this suspect
		e.at, e.delayed = s.suspectRetryAt(), true
	}
	e.resumed, e.lane.reserved = true, true
	s.index.enqueue(&e)
	return true
}

// Reserved reports whether a job waits in a reserved lane.
func (s *Scheduler) Reserved(seq uint64) bool {
	e, _ := s.rows.jobRow(seq)
	return e.lane.reserved && !e.parked && !e.dead
}

// nextReservedTurn returns when the turn of a reserved lane comes, or Never if no waiting pull could serve it.
func (s *Scheduler) nextReservedTurn() int64 {
	if s.workflowWorkers.waitingPulls() == 0 {
		return Never
	}
	return s.lanes.firstTurn(firstReservedClass)
}
