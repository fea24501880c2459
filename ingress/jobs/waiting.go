package jobs

import "time"

// Two due times that are never reached. Each is a whole second, so each has a bucket of its own.
const (
	// Forever is the Due of a job with jsapi.DelayForever.
	Forever = (Never/int64(time.Second) - 3600) * int64(time.Second)
	// WaitingDueTime is the time to which the owner moves a job that waits for batches.
	WaitingDueTime = Forever - int64(time.Second)
)

// CountWaiting returns how many of the jobs in Info.Delayed were moved to WaitingDueTime.
func (s *Scheduler) CountWaiting() uint64 {
	if s.delays.jobs == 0 {
		return 0
	}
	return s.delays.bucketSize(pos{at: WaitingDueTime})
}

// Abandon makes a job dead without a delivery. It returns false if the job is running, dead or not indexed.
func (s *Scheduler) Abandon(job *Job, reason Reason, detail string, now int64) bool {
	_, where := s.index.locate(job)
	if where == notIndexed || where == inLease || where == inDeadList {
		return false
	}
	s.Remove(job, now)
	e := newEntry(job)
	e.key = Name{} // Remove has released it
	s.index.killJob(e, reason, detail)
	return true
}
