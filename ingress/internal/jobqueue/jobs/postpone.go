package jobs

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// wait says why an entry has its time, so that a correction of the clock can be applied when it falls due. It is zero if
// the time follows from the job's message, or was set below timeline.Level.
type wait struct {
	// since is when a relative wait began. If it is 0, until is a wall time.
	since, until int64
}

func (w wait) due(t *timeline.Timeline) int64 {
	if w.since == 0 {
		return jsapi.After(w.until, t.Ahead())
	}
	return jsapi.After(w.until, t.Skipped(w.since))
}

// waitUntil returns the wait that begins now and ends at due.
func (s *Scheduler) waitUntil(due int64) wait {
	if due >= Waiting || s.level13 == nil || !s.level13() {
		return wait{}
	}
	return wait{since: s.clock, until: max(due, s.clock)}
}

// resumeAfter is resume for a wait that begins now.
func (s *Scheduler) resumeAfter(e entry, delay int64) {
	due := jsapi.After(s.clock, delay)
	e.wait = s.waitUntil(due)
	s.resume(e, due)
}

// endWait precedes a delivery. A workflow may run before its corrected time, which must then not delay its retry.
func (s *Scheduler) endWait(e *entry) {
	if e.wait != (wait{}) && e.wait.due(s.timeline) > s.clock {
		e.wait = s.waitUntil(s.clock)
	}
}

// MoveTo is Move for a wall time.
func (s *Scheduler) MoveTo(job *Job, at, now int64) bool {
	s.advance(now)
	w := s.waitUntil(at)
	if w != (wait{}) {
		w = wait{until: max(at, 1)}
	}
	return s.move(job, jsapi.After(at, s.timeline.Ahead()), w)
}

// CorrectedDue returns when a job may run by its message alone.
func (j *Job) CorrectedDue(t *timeline.Timeline) int64 {
	skipped := t.Skipped(j.Time)
	switch {
	case j.Due >= Waiting:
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

// correctedDue returns when an entry may run. That is after its time if the clock has been corrected since that was set.
func (s *Scheduler) correctedDue(job *Job, e *entry) int64 {
	if s.readTimeline == nil {
		return e.at
	}
	switch t := s.readTimeline(); {
	case e.at >= Waiting || !t.Affects(job.Time):
	case e.wait != wait{}:
		return max(e.at, min(e.wait.due(t), Waiting-1))
	case e.deliveries == 0 && !e.snoozed && e.at >= job.Due:
		return max(e.at, min(job.CorrectedDue(t), Waiting-1))
	}
	return e.at
}

// Postpone moves a job in a lane to its corrected time, if that is in the future. It returns the old and the new time, and
// false if the job stays. The owner calls it for the result of Peek, before Take.
func (s *Scheduler) Postpone(job *Job, now int64) (from, to int64, moved bool) {
	s.advance(now)
	e, where := s.locate(job)
	from, to = e.at, s.correctedDue(job, &e)
	if where != inLane || to <= max(from, s.clock) {
		return from, from, false
	}
	s.dequeue(&e)
	s.resume(e, to)
	return from, to, true
}

// followTimeline prolongs the leases that a jump of the clock would shorten.
func (s *Scheduler) followTimeline(t *timeline.Timeline) {
	s.timeline = t
	s.clock = max(s.clock, t.LastGap().To)
	for l := s.oldest; l != nil; l = l.newer {
		skipped := t.Skipped(l.start)
		if skipped <= l.skipped {
			continue
		}
		renewed := l.heard
		if renewed == 0 {
			renewed = max(l.start, l.end-int64(s.cfg.AckWait))
		}
		l.end = jsapi.After(l.end, min(skipped-l.skipped, t.Skipped(renewed)))
		l.skipped = skipped
		s.expiries.fix(l.index)
	}
}
