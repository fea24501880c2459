package jobqueue

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/late"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// lateFiringsLevel is the feature level from which firings can be late.
	lateFiringsLevel = 17
	// lateStep is the most schedules that one step visits.
	lateStep = 64
	// lateRetry is the pause after the queue has rejected the job of a late firing.
	lateRetry = 5 * time.Second
)

// lateFirings enqueues the late firings of schedules; see package late. The end of a job only marks them as ready, because
// a job can end in the middle of another publish. A background step then enqueues the oldest.
type lateFirings struct {
	queue *Queue
	store *late.Store

	stepping bool // a pass over the ready firings is in flight
	repeat   bool // further firings have become ready during that pass
}

// Take returns and clears the late firings of a schedule, as wall times.
func (l *lateFirings) Take(schedule uint64) []int64 { return l.store.Take(schedule) }

// PutBack returns a result of Take to a schedule, unless that has left the queue. The oldest firing is enqueued as soon as
// no job has the schedule's unique name, so a job that must run first has to be stored by the same envelope or earlier.
func (l *lateFirings) PutBack(schedule uint64, times []int64) {
	if len(times) == 0 || l.queue.plannedMessage(schedule) == nil {
		return
	}
	dropped := l.store.Add(schedule, late.Ready, times...)
	l.countSkipped(schedule, dropped, fmt.Sprintf("%d firings were late already", late.Max))
	l.wake()
}

// waitingFor iterates over the schedules whose late firings wait for a job.
func (l *lateFirings) waitingFor(job uint64) func(func(uint64) bool) {
	return func(yield func(uint64) bool) {
		schedule := l.store.NextWaiting(job, 0)
		for schedule != 0 && yield(schedule) {
			schedule = l.store.NextWaiting(job, schedule)
		}
	}
}

// noteEnd is called when a job has died or left the queue.
func (l *lateFirings) noteEnd(job *jobs.Job, why *endCause) {
	switch {
	case job.Unique == (jobs.Name{}):
	case why.removed && !why.evicted:
		l.drop(job.Seq)
	default:
		for schedule := range l.waitingFor(job.Seq) {
			l.PutBack(schedule, l.Take(schedule))
		}
	}
}

// takeFor returns and clears the late firings that wait for a job of a schedule.
func (l *lateFirings) takeFor(job *record.Message) []int64 {
	schedule := l.scheduleOf(job)
	if schedule == 0 || l.store.Get(schedule).Job != job.Seq {
		return nil
	}
	return l.Take(schedule)
}

// scheduleOf returns the stored schedule that has the subject from which a job was fired, or 0.
func (l *lateFirings) scheduleOf(job *record.Message) uint64 {
	subject, _ := jsapi.HeaderGet(job.Header, jsapi.HdrScheduler)
	if len(subject) == 0 {
		return 0
	}
	return l.queue.planned.SubjectStat(string(subject)).Last
}

// drop skips the late firings that wait for a job, so that the removal of that job starts no other.
func (l *lateFirings) drop(job uint64) {
	for schedule := range l.waitingFor(job) {
		l.countSkipped(schedule, len(l.Take(schedule)), fmt.Sprintf("it was late, and was removed with job %d", job))
	}
}

func (l *lateFirings) countSkipped(schedule uint64, count int, reason string) {
	if count > 0 {
		l.queue.scheduleRows().Skip(schedule, uint64(count), l.queue.now(), reason)
	}
}

// oldestAge returns the time since the oldest late firing was due, or 0 if there is none.
func (l *lateFirings) oldestAge() time.Duration {
	oldest := l.store.Oldest()
	if oldest == 0 {
		return 0
	}
	return time.Duration(max(1, l.queue.now()-l.queue.group.Clock.Timeline().Ahead()-oldest))
}

func (l *lateFirings) reload() {
	l.store.Reload()
	l.wake()
}

// wake starts a pass over the firings that are ready.
func (l *lateFirings) wake() {
	switch q := l.queue; {
	case q.stream.Gone || l.store.NextWaiting(late.Ready, 0) == 0:
	case l.stepping:
		l.repeat = true
	default:
		q.group.Timers.Set(l, q.now())
	}
}

// Due implements leader.Timer. If the queue is still loading, Queue.SetUnloaded wakes the firings later.
func (l *lateFirings) Due(int64) {
	if l.queue.canChange() {
		l.stepping, l.repeat = true, false
		l.queue.submitBackgroundOp(&fireLateOp{firings: l})
	}
}

// fireLateOp is one step of a pass.
type fireLateOp struct {
	plan.OpBase
	firings *lateFirings
	after   uint64 // the last schedule that the earlier steps have visited
	out     publish.Appender

	last     uint64 // the last schedule that this step has visited, or 0 at the end of the pass
	rejected bool   // a firing of the pass must be tried again
}

// Plan implements plan.Op.
func (o *fireLateOp) Plan(p *plan.Planner) uint64 {
	l, q := o.firings, o.firings.queue
	o.out.Begin(p, q.stream.Target)
	if !q.canChange() {
		o.last = 0
		return 0
	}
	read := 0
	count := func(m *record.Message) { read += len(m.Header) + len(m.Payload) }
	o.last = o.after
	for n := 0; n < lateStep && read < plan.StepBytes && !p.Full(); n++ {
		o.last = l.store.NextWaiting(late.Ready, o.last)
		m := q.plannedMessage(o.last)
		if m == nil {
			break
		}
		count(m)
		before := q.planned.NextSeq()
		o.rejected = o.out.FireLate(q.planned, m, count) != nil || o.rejected
		l.repeat = l.repeat || q.planned.NextSeq() != before // the next firing of a schedule that overlaps is ready too
	}
	return q.history.DependsOn()
}

// Done implements plan.Op.
func (o *fireLateOp) Done(p *plan.Planner) {
	l, q := o.firings, o.firings.queue
	o.out.Done(p)
	if o.last != 0 {
		q.stream.Yield(&fireLateOp{firings: l, after: o.last, rejected: o.rejected})
		return
	}
	l.stepping = false
	if l.repeat {
		l.wake()
	} else if o.rejected && !q.stream.Gone {
		q.group.Timers.Set(l, q.now()+int64(lateRetry))
	}
}

// Fail implements plan.Op. The next leader continues.
func (o *fireLateOp) Fail(bool) {}

// HasFailed implements publish.Schedules.
func (h *publishHook) HasFailed(seq uint64) bool {
	q := h.queue
	m := q.plannedMessage(seq)
	if m == nil {
		return false
	}
	if !q.history.LastError(seq).Time.IsZero() { // a workflow's attempts start again after each step
		return true
	}
	job, _ := q.rules.Read(m)
	j := q.consumerWithJob(m.Subject, &job)
	if j == nil {
		return false
	}
	attempt := j.scheduler.Attempt(seq)
	return attempt.Number > 1 || (attempt.Number == 1 && !attempt.HasLease())
}

// AllowsLateFirings implements publish.Schedules.
func (h *publishHook) AllowsLateFirings() bool {
	return h.queue.group.Features.Current() >= lateFiringsLevel
}

// LateFirings implements publish.Schedules.
func (h *publishHook) LateFirings() *late.Store { return h.queue.late.store }

// ResumeLateFirings implements publish.Schedules.
func (h *publishHook) ResumeLateFirings(schedule uint64, times []int64) {
	h.queue.late.PutBack(schedule, times)
}
