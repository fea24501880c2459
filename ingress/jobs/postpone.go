package jobs

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// requestedWait records how the time of an entry was requested, so that a later correction of the clock can be applied when
// the entry falls due. It is zero if the time follows from the job's message, or was set below feature level 13.
type requestedWait struct {
	// since is when a relative wait began. If it is 0, until is a wall time.
	since, until int64
}

// correctedEnd returns the end of the wait after the corrections in t.
func (w requestedWait) correctedEnd(t *timeline.Timeline) int64 {
	if w.since == 0 {
		return jsapi.After(w.until, t.Ahead())
	}
	return jsapi.After(w.until, t.Skipped(w.since))
}

// waitUntil returns the wait that begins now and ends at due.
func (p *policy) waitUntil(due int64) requestedWait {
	if due >= WaitingDueTime {
		return requestedWait{}
	}
	return requestedWait{since: p.clock, until: max(due, p.clock)}
}

// endWait ends the wait of a job that is being delivered before its corrected time, as a workflow may be. The old wait
// would otherwise delay the job's retry.
func (p *policy) endWait(e *entry) {
	if e.wait != (requestedWait{}) && e.wait.correctedEnd(p.timeline) > p.clock {
		e.wait = p.waitUntil(p.clock)
	}
}

// MoveTo is like Move, but at is a wall time, and not a time of the cluster's clock.
func (s *Scheduler) MoveTo(job *Job, at, now int64) bool {
	s.index.advanceClock(now)
	w := s.policy.waitUntil(at)
	if w != (requestedWait{}) {
		w = requestedWait{until: max(at, 1)}
	}
	return s.index.moveJob(job, jsapi.After(at, s.policy.timeline.Ahead()), w)
}

// CorrectedDue returns when a job may run according to its message, after the corrections of the clock in t.
func (j *Job) CorrectedDue(t *timeline.Timeline) int64 {
	skipped := t.Skipped(j.Time)
	switch {
	case j.Due >= WaitingDueTime:
		return j.Due
	case j.At == 0:
		return jsapi.After(j.Due, skipped)
	}
	due := jsapi.After(j.At, t.Ahead())
	if j.Latest != 0 {
		due = min(due, jsapi.After(j.Latest, skipped))
	}
	return due
}

// correctedDue returns when an entry may run. That is later than entry.at if the clock has been corrected since at was set.
func (p *policy) correctedDue(job *Job, e *entry) int64 {
	if p.readTimeline == nil {
		return e.at
	}
	switch t := p.readTimeline(); {
	case e.at >= WaitingDueTime || !t.Affects(job.Time):
	case e.wait != requestedWait{}:
		return max(e.at, min(e.wait.correctedEnd(t), WaitingDueTime-1))
	case e.deliveries == 0 && !e.snoozed && e.at >= job.Due: // it has never run, and no request has brought it forward
		return max(e.at, min(job.CorrectedDue(t), WaitingDueTime-1))
	}
	return e.at
}

// Postpone moves a job in a lane to its corrected time, if that is in the future. It returns the old and the new time, and
// false if the job stays. The owner calls it for the result of Peek, before Take.
func (s *Scheduler) Postpone(job *Job, now int64) (from, to int64, moved bool) {
	s.index.advanceClock(now)
	e, where := s.index.locate(job)
	from, to = e.at, s.policy.correctedDue(job, &e)
	if where != inLane || to <= max(from, s.policy.clock) {
		return from, from, false
	}
	s.lanes.removeEntry(&e)
	s.index.resume(e, to)
	return from, to, true
}

// followTimeline prolongs the leases that a jump of the clock would shorten.
func (lt *leaseTable) followTimeline(t *timeline.Timeline) {
	for l := lt.oldest; l != nil; l = l.newer {
		skipped := t.Skipped(l.start)
		if skipped <= l.clockSkipped {
			continue
		}
		renewed := l.heardAt
		if renewed == 0 {
			renewed = max(l.start, l.end-int64(lt.policy.cfg.AckWait))
		}
		l.end = jsapi.After(l.end, min(skipped-l.clockSkipped, t.Skipped(renewed)))
		l.clockSkipped = skipped
		lt.expiries.fix(l.heapIndex)
	}
}
