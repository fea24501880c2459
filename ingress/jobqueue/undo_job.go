package jobqueue

import (
	"cmp"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/kept"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A resumption makes a new job of one job of a removal.
type resumption struct {
	queue    *Queue
	entry    kept.Job
	m        *record.Message // the kept job; its header becomes that of the new job
	job      jobs.Job
	isJob    bool // otherwise it is a schedule
	lostName bool // a later job has its unique name
}

// resumeJob resumes or omits the job seq of a removal, and returns the bytes that it has handled. An error means that the
// queue has no space.
func (o *undoOp) resumeJob(from *removal.Removal, seq uint64) (size uint64, _ *jsapi.Error) {
	q := o.removals.queue
	o.removals.readAheadKept(seq)
	x := resumption{queue: q, m: q.kept.store.Message(seq)}
	if x.m == nil { // the omission of an earlier job of this step has taken it along
		return 0, nil
	}
	x.entry, _ = q.kept.store.Get(seq)
	x.m.Time = x.entry.Published
	x.job, x.isJob = q.rules.Read(x.m)
	if why := x.omission(); why != "" {
		q.kept.cancel(seq, why)
		return x.entry.Size, nil
	}
	if why := o.obstacle(from, &x); why != "" {
		from.Omit(seq, why)
		return x.entry.Size, nil
	}
	if x.lostName && x.becomeLateFiring() {
		return x.entry.Size, nil
	}
	x.keepTimes()
	if err := deadletter.CheckQueueLimits(q.stream, x.m, x.m.Header); err != nil {
		return 0, err
	}
	saved, err := x.store(&o.appender, from)
	return x.entry.Size + saved, err
}

// obstacle returns why a job stays in its removal for now, or "".
func (o *undoOp) obstacle(from *removal.Removal, x *resumption) jsapi.Omission {
	q, m := x.queue, x.m
	if x.isJob && !deadletter.StoresSubject(q.stream.Config(), m.Subject) {
		return jsapi.OmittedNotAccepted
	}
	if len(o.cancels.byHash) > 0 && q.failures.links.RecordOf(m) == nil && o.cancels.selects(from.Number, x) {
		return jsapi.OmittedLaterCancel
	}
	return ""
}

// couldHaveState reports whether the job could have had a state at a time, if it had stayed in the queue without a further
// run. The empty state stands for all states of jobs.
func (x *resumption) couldHaveState(state jsapi.JobState, at int64) bool {
	switch due := cmp.Or(x.entry.Due, x.entry.SuspendedUntil); {
	case !x.isJob:
		return state == jsapi.JobSchedule
	case state == "":
		return true
	case state == jsapi.JobBlocked:
		return x.job.Key != jobs.Name{}
	case x.entry.Interrupted:
		return state == jsapi.JobRunning || state == jsapi.JobReady
	case x.entry.Waiting || due == jobs.WaitingDueTime:
		return state == jsapi.JobWaiting
	case due > at:
		return state == jsapi.JobDelayed
	}
	return state == jsapi.JobReady
}

// expiry returns when the job expires, or jobs.Never.
func (x *resumption) expiry() int64 {
	var cfg jsapi.StreamConfig
	if x.isJob { // max_age leaves schedules alone
		cfg.MaxAge = x.queue.stream.Config().MaxAge
	}
	at, _ := jobs.ExpiryOf(&cfg, x.m)
	if at == jobs.Never {
		return at
	}
	return at + x.queue.group.Clock.Timeline().Skipped(x.m.Time)
}

// omission returns why the job must never be resumed, or "". It removes the headers that no longer apply to the job.
func (x *resumption) omission() jsapi.Omission {
	q := x.queue
	switch {
	case x.expiry() <= q.now():
		return jsapi.OmittedExpired
	case !x.isJob && q.planned.SubjectStat(x.m.Subject).Count > 0:
		return jsapi.OmittedReplaced
	case !x.isJob:
		return ""
	}
	if _, taken := q.unique.Lookup(x.job.Unique); taken || q.kept.store.NameHolder(x.job.Unique) > x.m.Seq {
		if !q.removals.outlastsName(x.m) {
			return jsapi.OmittedReplaced
		}
		x.lostName = true
		x.m.Header = jobs.WithoutHeaders(x.m.Header, jsapi.HdrJobUnique, jsapi.HdrJobReplace, jsapi.HdrJobMaxDelay)
	}
	if _, taken := q.unique.Lookup(x.job.ID); taken && !x.job.Aliased {
		return jsapi.OmittedReplaced
	}
	if !q.batches.mayKnowJob(&x.job) {
		return ""
	}
	return x.omissionByBatches()
}

func (x *resumption) omissionByBatches() jsapi.Omission {
	c, seq := x.queue.batches, x.m.Seq
	if !x.entry.Waiting && c.set.CanRevive(seq, c.linksOf(x.m)) != batches.Revivable {
		x.m.Header = jobs.WithoutWait(x.m.Header) // its wait was over
	}
	links := c.linksOf(x.m)
	revivable := c.set.CanRevive(seq, links) == batches.Revivable
	switch {
	case c.set.Handled(seq, links) || c.set.Orphaned(seq, links), !revivable && links.Parent != nil:
		return jsapi.OmittedParent
	case !revivable:
		return jsapi.OmittedCancelled
	}
	return ""
}

// becomeLateFiring lets the job of a schedule wait as a late firing, so that it does not overlap with the job of a later
// firing. It reports whether it did. A job that has saved anything must continue as it is.
func (x *resumption) becomeLateFiring() bool {
	q, seq := x.queue, x.m.Seq
	schedule := q.late.scheduleOf(x.m)
	firing, err := time.Parse(time.RFC3339Nano, string(jobs.HeaderValue(x.m.Header, jsapi.HdrJobScheduledAt)))
	if schedule == 0 || err != nil || x.entry.Stopping || q.hasSaved(seq) {
		return false
	}
	x.withdrawFailureJob()
	q.kept.drop(seq, "")
	q.late.PutBack(schedule, append(x.entry.Late, firing.UnixNano()))
	return true
}

// keepTimes changes the headers that count from the time of the message, so that the job is due and expires as before.
func (x *resumption) keepTimes() {
	now, m := x.queue.planned.NextTime(), x.m
	if expiry := x.expiry(); expiry != jobs.Never && x.queue.stream.Config().AllowMsgTTL {
		seconds := max((expiry-now+int64(time.Second)-1)/int64(time.Second), 1)
		m.Header = jsapi.HeaderSet(m.Header, jsapi.HdrTTL, strconv.FormatInt(seconds, 10))
	}
	if !x.isJob {
		m.Header = publish.WithFirstFiring(m.Header, x.entry.Due)
		return
	}
	if x.job.Due > x.job.Time || x.job.At != 0 {
		m.Header = jobs.WithoutHeaders(m.Header, jsapi.HdrJobDelay, jsapi.HdrJobDeliverAt)
	}
	if x.entry.Due == jobs.Forever {
		m.Header = jsapi.HeaderSet(m.Header, jsapi.HdrJobDelay, jsapi.DelayForever)
	} else if x.entry.Due > now {
		m.Header = jobs.WithoutHeaders(m.Header, jsapi.HdrJobDelay)
		m.Header = jsapi.HeaderSet(m.Header, jsapi.HdrJobDelay, strconv.FormatInt(x.entry.Due-now, 10)+"ns")
	}
}

// store adds the new job to the queue, and gives it the state of the kept one. It returns the size of that state.
func (x *resumption) store(out *publish.Appender, from *removal.Removal) (size uint64, _ *jsapi.Error) {
	q, seq := x.queue, x.m.Seq
	q.removals.resuming = true
	err := out.Move(q.planned, x.m.Subject, x.m.Header, x.m.Payload)
	q.removals.resuming = false
	if err != nil {
		return 0, err
	}
	next := q.plannedMessage(q.planned.State().LastSeq)
	if !x.isJob {
		q.kept.drop(seq, "")
		q.late.PutBack(next.Seq, x.entry.Late)
		return 0, nil
	}
	if len(x.entry.Late) > 0 {
		q.late.PutBack(q.late.scheduleOf(next), x.entry.Late)
	}
	x.withdrawFailureJob()
	x.restoreProgress(next)
	size = q.kept.resume(seq, &x.entry, next)
	if q.failures.links.IsFailureJob(next) {
		size += x.restoreFailure(next)
	}
	if q.batches.mayKnowJob(&x.job) {
		q.batches.set.ResumeAfter(next.Seq, q.batches.linksOf(next), from.Letter)
	}
	return size, nil
}

// withdrawFailureJob deletes the failure job that the cancel has started. It has not run, or the job would have been
// omitted.
func (x *resumption) withdrawFailureJob() {
	q := x.queue
	first := q.failures.links.FailureSeq(x.m.Seq)
	if first == 0 {
		return
	}
	seq := cmp.Or(q.steps.Latest(first), first)
	q.endJob(seq, endCause{state: jsapi.JobCancelled, removed: true, unrecorded: true})
	q.kept.drop(seq, jsapi.OmittedCancelled)
	q.failures.links.Unlink(x.m.Seq)
}

// restoreProgress gives the new job the notes and the attempts of the kept one, and frees it of a wait that was over.
func (x *resumption) restoreProgress(next *record.Message) {
	q := x.queue
	q.history.SetNotes(next.Seq, x.entry.Errors, x.entry.Progress)
	endsWait := x.job.Linked && (!x.entry.Waiting || len(x.entry.Steps) > 0) && len(q.batches.linksOf(next).After) > 0
	if !endsWait && x.entry.Attempts == 0 {
		return
	}
	job, _ := q.rules.Read(next)
	if endsWait {
		q.batches.endWait(&job)
		q.kept.moveJob(next.Seq, job.Due)
	}
	if j := q.consumerWithJob(next.Subject, &job); j != nil && x.entry.Attempts > 0 {
		job.Declared = q.declaredLimits(next)
		j.scheduler.SetAttempts(&job, x.entry.Attempts, q.now())
		j.recordAndRequestDispatch()
	}
}

// restoreFailure makes the new job a failure job like the kept one, and returns the size of what it has copied.
func (x *resumption) restoreFailure(next *record.Message) (size uint64) {
	q := x.queue
	size = q.failures.links.CopyTo(q.failures.links, x.m.Seq, next.Seq)
	q.failures.endFailureJob(x.m.Seq)
	job, _ := q.rules.Read(next)
	if j := q.consumerWithJob(next.Subject, &job); j != nil {
		q.failures.holdIfBlocked(next, &job, j)
	}
	return size
}
