package jobqueue

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/declare"
	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/failure"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// failures connects the failure tasks of a queue to its stream and its schedulers.
type failures struct {
	q     *Queue
	tasks *failure.Tasks
	links *failure.Store

	released []uint64 // see noteStopped
	// written sums the bytes of all failure jobs. An operation that ends many jobs bounds its envelope by that.
	written uint64
}

func newFailures(q *Queue) *failures {
	rows := q.s.JobRows(0)
	return &failures{q: q, tasks: failure.LoadTasks(rows, q.st.Config), links: failure.Load(rows, q.journals)}
}

// reload follows a rebuild of the plan.
func (f *failures) reload() {
	f.tasks.Reload()
	f.links.Reload()
}

// declareTasks implements consumer.Set.DeclareFailureTasks.
func (f *failures) declareTasks(changes declare.FailureTasks) (declare.FailureTasks, *jsapi.Error) {
	if err := f.q.g.Features.Require(feature.FailureTasks, "a failure task"); err != nil && len(changes) > 0 {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, err.Description)
	}
	declared, err := f.tasks.Declare(changes)
	if err != nil {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, err.Error())
	}
	return declared, nil
}

// compose returns the failure job that a job would get now, or nil, and the job's task and checkpoint.
func (f *failures) compose(m *record.Message) (next *record.Message, task string, checkpoint []byte) {
	q := f.q
	if task, next = f.tasks.Compose(m); next == nil || !q.history.On() || !q.g.hasLevel(feature.FailureTasks) ||
		q.st.Config().Sealed || f.links.FailureSeq(m.Seq) != 0 || f.links.RecordOf(m) != nil {
		return nil, "", nil
	}
	next.Payload = q.journals.WithArguments(m).Payload
	return next, task, q.steps.Checkpoint(m.Seq)
}

// sizeFor returns the bytes that the death of a stored job would add to written.
func (f *failures) sizeFor(seq uint64) int {
	if m := f.q.s.Planned(seq); m != nil {
		if next, _, checkpoint := f.compose(m); next != nil {
			return len(next.Header) + len(next.Payload) + len(checkpoint)
		}
	}
	return 0
}

// prepare links a job to the queue's next sequence, and returns the failure job that store must put there, or nil. The job
// still has its errors and its saved state.
func (f *failures) prepare(m *record.Message, why *cause) *record.Message {
	q := f.q
	next, task, checkpoint := f.compose(m)
	if next == nil {
		return nil
	}
	r := &failure.Record{Task: task, Seq: m.Seq, ID: string(jobs.HeaderValue(m.Header, jsapi.HdrJobID)), State: why.state}
	r.Version, r.Succeeded = q.journals.Version(m.Seq), why.succeeded
	if why.expired {
		r.Reason = failure.ReasonExpired
	} else if why.state == jsapi.JobDead {
		last := q.history.LastError(m.Seq)
		r.Reason, r.Error, r.ErrorFields = last.Reason, last.Text, last.Fields
	}
	f.links.Add(q.s.NextSeq(), r, checkpoint)
	if q.g.hasLevel(feature.WorkflowOptions) {
		q.workflows.batches.ShareResults(m.Seq, q.s.NextSeq())
	}
	f.written += uint64(len(next.Header) + len(next.Payload) + len(checkpoint))
	if j := q.runnerOf(m.Subject, m.Seq); j != nil && j.sched.Running(m.Seq) {
		f.links.MarkStopping(m.Seq)
	}
	q.workflows.markChildrenHandled(m.Seq)
	return next
}

// store plans a result of prepare. No limit or quota applies, because it takes the place of the failed job.
func (f *failures) store(next *record.Message) {
	if next == nil {
		return
	}
	s, target := f.q.s, f.q.st.Target
	if s.Store(next.Subject, next.Header, next.Payload, ""); target.Quota.On() {
		target.Quota.Set(s.State().Bytes)
	}
	target.Ages.Age(s, 0)
}

// dropJournal follows the removal of any job. It keeps the journal that a failure job needs.
func (f *failures) dropJournal(m *record.Message, why *cause) {
	q := f.q
	if why.failureSeq != 0 {
		f.links.EndFailed(m.Seq)
		return
	}
	if q.journals.Drop(m.Seq); f.links.IsFailureJob(m) {
		f.links.End(m.Seq, func(seq uint64) bool { return q.s.Planned(seq) != nil })
	}
}

// holdOf returns why the failure job of a failed job must wait, or "".
func (f *failures) holdOf(failed uint64) jsapi.JobHold {
	switch {
	case f.links.Stopping(failed):
		return jsapi.HeldByFailedJob
	case f.q.workflows.batches.Cascading(failed):
		return jsapi.HeldByChildren
	}
	return ""
}

// holdBack makes a failure job that a consumer has just added wait while it has a hold.
func (f *failures) holdBack(m *record.Message, job *jobs.Job, j *jobConsumer) {
	if r := f.links.RecordOf(m); r != nil && f.holdOf(r.Seq) != "" {
		j.sched.Move(job, jobs.Waiting, f.q.g.Clock.Now())
	}
}

// indexed follows the indexing of a job by a new consumer. A dead job that has a failure job must not run again.
func (f *failures) indexed(m *record.Message, job *jobs.Job, j *jobConsumer) {
	q := f.q
	if f.holdBack(m, job, j); f.links.FailureSeq(m.Seq) == 0 {
		return
	}
	if last := q.history.LastError(m.Seq); j.sched.Abandon(job, jobs.ParseReason(last.Reason), last.Text, q.g.Clock.Now()) {
		q.withDead[j] = struct{}{}
		q.g.Post(q.notifyDead)
	}
}

// noteStopped is called by a scheduler at the end of a job's last lease. releaseWaiting follows once that has returned.
func (f *failures) noteStopped(failed uint64) {
	if seq := f.links.Stopped(failed); seq != 0 {
		f.released = append(f.released, seq)
	}
}

// noteCascaded implements batches.Env.Cascaded. releaseWaiting follows.
func (f *failures) noteCascaded(failed uint64) {
	if seq := f.links.FailureSeq(failed); seq != 0 {
		f.released = append(f.released, seq)
	}
}

func (f *failures) releaseWaiting() {
	q, released := f.q, f.released
	f.released = nil
	for _, seq := range released {
		m := q.s.Planned(seq)
		if r := f.links.Record(seq); m == nil || r == nil || f.holdOf(r.Seq) != "" {
			continue
		}
		job, _ := q.rules.Read(m)
		if j := q.holderOf(m.Subject, &job); j != nil {
			j.sched.Move(&job, 0, q.g.Clock.Now())
			j.changed()
		}
	}
}

// describe completes the info of a stored job.
func (f *failures) describe(info *jsapi.JobInfo) {
	if info.State == jsapi.JobDead {
		info.FailureSeq = f.links.FailureSeq(info.Seq)
	}
	m := f.q.s.Planned(info.Seq)
	if m == nil {
		return
	}
	if r := f.links.RecordOf(m); r != nil {
		info.FailureOf = r.Seq
		if hold := f.holdOf(r.Seq); hold != "" {
			info.State, info.HeldBy, info.Holder, info.Due = jsapi.JobWaiting, hold, r.Seq, time.Time{}
		}
	}
}

// acknowledge applies an ack. A job that has a failure job can no longer succeed, but its worker may end its lease.
func (o *ackOp) acknowledge(now int64) jobs.Result {
	sched, links := o.j.sched, o.j.q.failures.links
	if !sched.Running(o.seq) && links.FailureSeq(o.seq) != 0 {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	o.cancelled = links.Stopping(o.seq)
	return sched.Ack(o.seq, o.consumerSeq, now)
}
