package jobqueue

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/failure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// failures starts failure jobs. When a job dies, is cancelled or expires, it is a failed job. If its task has a failure
// task, the same envelope enqueues one job of that task, the failure job, which can read the failed job's saved state.
//
//  1. prepareFailureJob builds the failure job and links the two jobs, while the failed job still has its errors and state.
//  2. storeFailureJob adds it to the stream. The failed job has been removed or marked as dead by then.
//  3. holdIfBlocked keeps it from starting while the failed job or one of its descendants still runs.
//  4. noteStopped and noteCascaded learn that these have stopped, and unblockFailureJobs makes the failure job ready.
//  5. cleanUpJob deletes the link and the failed job's journal once both jobs have left the queue.
type failures struct {
	queue *Queue
	tasks *failure.Tasks // which task has which failure task
	links *failure.Store // the links between failure jobs and their failed jobs

	maybeUnblocked []uint64 // the failure jobs that unblockFailureJobs has to check
	// storedBytes sums the sizes of all failure jobs, and only rises. An operation that ends many jobs compares it with its
	// earlier value to bound its envelope.
	storedBytes uint64
}

func newFailures(q *Queue) *failures {
	rows := q.planned.JobRows(wholeQueue)
	return &failures{queue: q, tasks: failure.LoadTasks(rows, q.stream.Config), links: failure.Load(rows, q.journals)}
}

// reload discards the planned state, after the plan was rebuilt.
func (f *failures) reload() {
	f.tasks.Reload()
	f.links.Reload()
}

// declareTasks implements consumer.Set.DeclareFailureTasks.
func (f *failures) declareTasks(changes declare.FailureTasks) (declare.FailureTasks, *jsapi.Error) {
	if err := f.tasks.CheckChanged(changes); err != nil {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, err.Error())
	}
	declared, err := f.tasks.Declare(changes)
	if err != nil {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, err.Error())
	}
	return declared, nil
}

// composeFailureJob returns the failure job that the job m would get if it failed now, together with m's task and
// checkpoint. failureJob is nil if m would get none. It changes nothing.
func (f *failures) composeFailureJob(m *record.Message) (failureJob *record.Message, task string, checkpoint []byte) {
	q := f.queue
	task, failureJob = f.tasks.Compose(m)
	if failureJob == nil || !f.mayGetFailureJob(m) {
		return nil, "", nil
	}
	failureJob.Payload = q.journals.WithArguments(m).Payload
	return failureJob, task, q.steps.Checkpoint(m.Seq)
}

// mayGetFailureJob reports whether the job m gets a failure job if its task has a failure task. It does not if it has one
// already, or is one itself.
func (f *failures) mayGetFailureJob(m *record.Message) bool {
	q := f.queue
	supported := q.history.On() && !q.stream.Config().Sealed
	return supported && f.links.FailureSeq(m.Seq) == 0 && f.links.RecordOf(m) == nil
}

// failureTaskOf returns the task of the failure job that the job m would get if it failed now, or "".
func (f *failures) failureTaskOf(m *record.Message) string {
	_, failureJob := f.tasks.Compose(m)
	if failureJob == nil || !f.mayGetFailureJob(m) {
		return ""
	}
	task, _, _ := declare.SplitSubject(f.queue.stream.Config(), failureJob.Subject)
	return task
}

// failureJobSize returns the bytes that the death of a stored job would add to storedBytes.
func (f *failures) failureJobSize(seq uint64) int {
	m := f.queue.plannedMessage(seq)
	if m == nil {
		return 0
	}
	failureJob, _, checkpoint := f.composeFailureJob(m)
	if failureJob == nil {
		return 0
	}
	return len(failureJob.Header) + len(failureJob.Payload) + len(checkpoint)
}

// prepareFailureJob returns the failure job of the failed job m, or nil if it gets none. It links m to the queue's next
// sequence, so the caller must pass the result to storeFailureJob before any other message is stored.
func (f *failures) prepareFailureJob(m *record.Message, why *endCause) *record.Message {
	q := f.queue
	failureJob, task, checkpoint := f.composeFailureJob(m)
	if failureJob == nil {
		return nil
	}
	failed := &failure.Record{
		Task: task, Seq: m.Seq, ID: q.ids.Of(m), State: why.state,
		Version: q.journals.Version(m.Seq), Succeeded: why.handlerReturned,
	}
	if why.expired {
		failed.Reason = failure.ReasonExpired
	} else if why.state == jsapi.JobDead {
		last := q.history.LastError(m.Seq)
		failed.Reason = last.Reason
		failed.Error = last.Text
		failed.ErrorFields = last.Fields
	}
	failureSeq := q.planned.NextSeq()
	f.links.Add(failureSeq, failed, checkpoint)
	f.passKey(m, failureJob, failureSeq)
	q.batches.set.ShareResults(m.Seq, failureSeq) // the failure job may read the results of m's children
	f.storedBytes += uint64(len(failureJob.Header) + len(failureJob.Payload) + len(checkpoint))
	if j := q.consumerWithLease(m.Subject, m.Seq); j != nil && j.scheduler.Running(m.Seq) {
		f.links.MarkStopping(m.Seq) // its handler runs until the worker notices, or the lease expires
	}
	if !removal.IsRoot(why.keptFor) { // otherwise an undo may still withdraw the failure job; see keptJobs.drop
		q.batches.markChildrenHandled(m.Seq)
	}
	return failureJob
}

// storeFailureJob adds a result of prepareFailureJob to the stream, which calls Queue.Stored for it. No limit or quota can
// reject it, because it takes the place of the failed job.
func (f *failures) storeFailureJob(failureJob *record.Message) {
	if failureJob == nil {
		return
	}
	stream, target := f.queue.planned, f.queue.stream.Target
	stream.Store(failureJob.Subject, failureJob.Header, failureJob.Payload, "")
	// As after a publish, update the quota's usage, and schedule the job's expiry by max_age.
	if target.Quota.On() {
		target.Quota.Set(stream.State().Bytes)
	}
	target.Ages.Age(stream, 0)
}

// cleanUpJob is called for every job that leaves the queue. It deletes the job's journal, unless a failure job still needs
// that. If the job is a failure job itself, it also deletes what was kept of its failed job.
func (f *failures) cleanUpJob(m *record.Message, why *endCause) {
	q := f.queue
	if why.failureSeq != 0 {
		f.links.EndFailed(m.Seq)
		return
	}
	q.journals.Drop(m.Seq)
	if f.links.IsFailureJob(m) {
		f.endFailureJob(m.Seq)
		f.releaseKey(m.Seq)
	}
}

// endFailureJob deletes the link of a job that is neither in the queue nor kept, if it is a failure job.
func (f *failures) endFailureJob(seq uint64) {
	q := f.queue
	f.links.End(seq, func(failed uint64) bool { return q.plannedMessage(failed) != nil || q.kept.has(failed) })
}

// waitReason returns why the failure job of a failed job cannot start yet, or "" if it can.
func (f *failures) waitReason(failed uint64) jsapi.JobHold {
	switch {
	case f.links.Stopping(failed): // the failed job still has a lease
		return jsapi.HeldByFailedJob
	case f.queue.batches.set.Cascading(failed): // its descendants are being cancelled
		return jsapi.HeldByChildren
	}
	return ""
}

// holdIfBlocked is called for every job that the consumer j has just added. It makes a failure job wait if that has a
// waitReason.
func (f *failures) holdIfBlocked(m *record.Message, job *jobs.Job, j *jobConsumer) {
	if r := f.links.RecordOf(m); r != nil && f.waitReason(r.Seq) != "" {
		j.scheduler.Move(job, jobs.WaitingDueTime, f.queue.now())
	}
}

// restoreIndexed is called for every job that a new consumer finds in its backlog. It holds a blocked failure job. It also
// marks a stored job that has a failure job as dead: that job died under an earlier consumer, and must not run again.
func (f *failures) restoreIndexed(m *record.Message, job *jobs.Job, j *jobConsumer) {
	q := f.queue
	f.holdIfBlocked(m, job, j)
	if f.links.FailureSeq(m.Seq) == 0 {
		return
	}
	last := q.history.LastError(m.Seq)
	markedDead := j.scheduler.Abandon(job, jobs.ParseReason(last.Reason), last.Text, q.now())
	if markedDead {
		q.withDead[j] = struct{}{}
		q.group.Post(q.startMovingDead)
	}
}

// noteStopped is called by a scheduler when the last lease of a job ends. A callback must not change a scheduler, so it only
// notes the failure job for unblockFailureJobs.
func (f *failures) noteStopped(failed uint64) {
	if seq := f.links.Stopped(failed); seq != 0 {
		f.maybeUnblocked = append(f.maybeUnblocked, seq)
	}
}

// noteCascaded implements batches.Env.Cascaded. It is noteStopped for the last descendant of a failed job.
func (f *failures) noteCascaded(failed uint64) {
	if seq := f.links.FailureSeq(failed); seq != 0 {
		f.maybeUnblocked = append(f.maybeUnblocked, seq)
	}
}

// unblockFailureJobs makes the noted failure jobs ready, unless they still have a waitReason.
func (f *failures) unblockFailureJobs() {
	q, noted := f.queue, f.maybeUnblocked
	f.maybeUnblocked = nil
	for _, seq := range noted {
		m := q.plannedMessage(seq)
		if r := f.links.Record(seq); m == nil || r == nil || f.waitReason(r.Seq) != "" {
			continue
		}
		job, _ := q.rules.Read(m)
		if j := q.consumerWithJob(m.Subject, &job); j != nil {
			j.scheduler.Move(&job, 0, q.now())
			j.recordAndRequestDispatch()
		}
	}
}

// describeJob adds the link between a failed job and its failure job to the info of either, and why a failure job waits.
func (f *failures) describeJob(info *jsapi.JobInfo) {
	if info.State == jsapi.JobDead {
		info.FailureSeq = f.links.FailureSeq(info.Seq)
	}
	m := f.queue.plannedMessage(info.Seq)
	if m == nil {
		return
	}
	if r := f.links.RecordOf(m); r != nil {
		info.FailureOf = r.Seq
		if hold := f.waitReason(r.Seq); hold != "" {
			info.State = jsapi.JobWaiting
			info.HeldBy = hold
			info.Holder = r.Seq
			info.Due = time.Time{}
		}
	}
}
