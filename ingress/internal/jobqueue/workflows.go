package jobqueue

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/batches"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// batchCoordinator connects the batches of a queue (package batches) to its stream and its schedulers. The batches decide
// which jobs wait. A scheduler only treats such a job as delayed until the time jobs.Waiting, so a new consumer asks the
// batches about each job of its backlog.
type workflows struct {
	q       *Queue
	batches *batches.Set
	reader  jobs.LinkReader

	stepping  bool  // a batchStepOp is in flight
	resuming  bool  // a redriveDependentsOp is in flight
	timer     int64 // as set in the group's timers
	rejectOps int   // the number of those in flight
}

func newWorkflows(q *Queue) *workflows {
	w := &workflows{q: q, batches: batches.New(batches.Env{
		Rows: q.s.JobRows(0), Settled: func(name jobs.Name) { q.control.Settled(name) }, HasLetter: q.deadLetters.Has,
		Require: func(what string) *jsapi.Error { return q.g.Features.Require(feature.Children, what) },
		AgeFrom: q.batchAgeFrom, Cascaded: q.failures.noteCascaded,
	})}
	w.reader.Rules = q.rules
	w.batches.Keep, w.batches.Max = q.st.Config().BatchLimits()
	if q.st.Config().History() != "" {
		w.batches.Load()
	}
	return w
}

// applyConfig takes the limits from the queue's planned configuration, and installs the hooks for publishes.
func (w *workflows) configure() {
	w.q.st.Target.UseBatches(w.admit)
	w.q.st.Target.UseBatchPreview(w.preview)
	w.q.st.Target.UseMembers(members{w})
	keep := w.batches.Keep
	w.batches.Keep, w.batches.Max = w.q.st.Config().BatchLimits()
	if keep != w.batches.Keep {
		w.changed()
	}
}

// reload discards the planned state, after the plan was rebuilt.
func (w *workflows) reload() {
	w.batches.Load()
	w.changed()
}

// changed follows every call that may have changed the batches. It sets the timer for their next step. The engine
// runs timers before it dispatches and proposes, so the end of a batch and the next lease of its waiter share a commit.
func (w *workflows) changed() {
	q := w.q
	if err := w.batches.Err(); err != nil {
		q.g.Planner.Fatal(fmt.Errorf("job queue %s: %w", q.st.Row.Name, err))
	}
	w.continueResuming()
	at := w.batches.Deadline()
	if at == jobs.Never || w.stepping || q.st.Gone {
		at = 0
	}
	if at != w.timer {
		w.timer = at
		q.g.Timers.Set(w, at)
	}
}

// Due implements leader.Timer.
func (w *workflows) Due(int64) {
	w.timer, w.stepping = 0, true
	w.q.submitTask(&workflowOp{w: w})
}

func (w *workflows) now() int64 { return w.q.now() }

func (w *workflows) links(m *record.Message) jobs.Links { return w.reader.Read(m.Subject, m.Header) }

// admitJob returns an error if its parent or its batches reject a new job.
func (w *workflows) admit(subject string, header []byte) *jsapi.Error {
	links := w.reader.Read(subject, header)
	if err := w.q.checkParent(links.Parent); err != nil {
		return err
	}
	return w.batches.Admit(links)
}

// previewAdmission returns an admitJob for the jobs of an atomic publish. Each call takes the earlier ones into account.
func (w *workflows) preview() func(subject string, header []byte) *jsapi.Error {
	p := w.batches.Preview()
	return func(subject string, header []byte) *jsapi.Error {
		links := w.reader.Read(subject, header)
		if err := w.q.checkParent(links.Parent); err != nil {
			return err
		}
		return p.Admit(links)
	}
}

// addJob adds a new job to its batches, and holds it if it waits for any. Its consumer j, which may be nil, has added it.
func (w *workflows) stored(m *record.Message, job *jobs.Job, j *jobConsumer) {
	if !job.Linked {
		return
	}
	p := w.publishOf(m)
	w.batches.Accept(p)
	if w.batches.Add(m.Seq, p.Links, w.now()) && j != nil {
		j.sched.Move(job, jobs.Waiting, w.now())
	}
	if p.Parent != nil && w.q.grants(p.Parent) { // a redriven child names a lease that has ended
		w.batches.Adopt(p.Links)
	}
	w.changed()
}

// mayKnowJob returns false if the batches certainly have no row about a job. It reads no rows.
func (w *workflows) knows(job *jobs.Job) bool { return job.Linked || w.batches.HasUnlinked() }

// restoreIndexed is called for every job that a new consumer finds in its backlog. It holds the job if that waits for a
// batch, and marks it as dead if its wait has failed.
func (w *workflows) indexed(job *jobs.Job, j *jobConsumer) {
	if !w.knows(job) {
		return
	}
	switch status, detail := w.batches.Status(job.Seq); status {
	case batches.Waiting:
		j.sched.Move(job, jobs.Waiting, w.now())
	case batches.Failed:
		w.abandon(job, j, detail)
		w.q.g.Post(w.q.notifyDead)
	case batches.Free:
	}
}

// killIndexed marks a job of the consumer j as dead because of a dependency.
func (w *workflows) abandon(job *jobs.Job, j *jobConsumer, detail string) {
	if j.sched.Abandon(job, jobs.ReasonDependency, detail, w.now()) {
		j.markDead(job.Seq)
	}
}

// countEnd counts a job that has left the queue in its batches, and sets info.Steps. Its consumer j may be nil.
func (w *workflows) ended(m *record.Message, job *jobs.Job, j *jobConsumer, info *jsapi.JobInfo) {
	if !w.knows(job) {
		return
	}
	links := w.links(m)
	if j != nil && j.sched.Running(m.Seq) {
		w.batches.Stopping(m.Seq, links)
	}
	awaited := w.batches.End(m.Seq, links, info.State, w.now())
	info.Steps = jobs.BatchTexts(awaited)
	if info.DeadSeq != 0 {
		w.batches.AddLetter(m.Seq, links, info.DeadSeq)
	}
	final := *info
	final.Seq = m.Seq
	if final.State == jsapi.JobDead {
		w.q.history.Describe(&final, m) // for its last error
	}
	result := batches.ResultOf(&final)
	w.batches.Conclude(links, &result, info.DeadSeq, w.now())
	if info.Reason == jsapi.JobReasonDependency {
		w.batches.ResumeLate(links, info.DeadSeq)
	}
	w.changed()
}

// correctToDone changes a job from failed to done in its batches, after a late ack or JOB.SKIP.
func (w *workflows) corrected(seq uint64, links jobs.Links, ack *history.Reply) {
	w.batches.Correct(links, &jsapi.JobResult{
		Seq: seq, State: jsapi.JobDone, Result: ack.Result, ResultTruncated: ack.Truncated,
	})
	w.changed()
}

// noteStopped is called when the last lease of a job ends. A batch may have waited for that.
func (w *workflows) stopped(seq uint64) {
	if w.batches.Stopped(seq) {
		w.changed()
	}
}

// markChildrenHandled keeps redrives from running the children of a job that has a failure job.
func (w *workflows) markChildrenHandled(seq uint64) {
	w.batches.MarkChildrenHandled(seq)
	w.changed()
}

// endWait ends a job's wait for batches, because a request or another event has made the job due.
func (w *workflows) endWait(job *jobs.Job) {
	if w.knows(job) {
		w.batches.EndWait(job.Seq, w.now())
		w.changed()
	}
}

// describeJob corrects the info of a stored job that is debounced, waits for batches, or is delayed for ever.
func (w *workflows) describe(info *jsapi.JobInfo, job *jobs.Job) {
	if job.Latest != 0 {
		debounced := *job
		debounced.Due = w.q.debounces().Due(job)
		job = &debounced
		if info.Consumer == "" {
			job.Describe(info, w.now())
		}
	}
	if w.knows(job) && w.batches.Describe(info) != batches.Free && info.State != jsapi.JobDead {
		info.Due = (time.Time{})
		if job.Due > max(w.now(), job.Time) && len(info.Steps) == 0 {
			info.Due = jobs.Timestamp(job.Due)
		}
		if info.State != jsapi.JobBlocked {
			info.State = jsapi.JobWaiting
		}
	}
	if info.Due.Equal(jobs.Timestamp(jobs.Forever)) {
		info.Due, info.Forever = time.Time{}, true
	}
}

// batchWait is a wait for batches that a worker's reply asks for.
type step struct {
	job     jobs.Job
	batches []jobs.Batch
}

// prepareWait resolves the names of the batches for which a running job wants to wait. It returns the answer to the worker if
// the job cannot wait for them.
func (w *workflows) stepOf(seq uint64, names []string) (s step, rejection string) {
	m := w.q.s.Planned(seq)
	if m == nil {
		return s, jsapi.ReplyErrBadBatch
	}
	s.job, _ = w.q.rules.Read(m)
	s.batches = s.job.Batches(names)
	switch {
	case !w.batches.CanSuspend(seq, w.links(m), s.batches):
		return s, jsapi.ReplyErrBadBatch
	case !w.batches.CanHold(seq, s.batches):
		return s, fmt.Sprintf("%s: a job may hold %d batches of children or results",
			jsapi.ReplyErrBadBatch, batches.MaxHeld)
	}
	return s, ""
}

// batchStepOp is one step of the background work on batches, such as releasing waiters; see batches.Set.Step.
type workflowOp struct {
	plan.OpBase
	w     *workflows
	bytes int // of the jobs that Plan has read
}

// Plan implements plan.Op.
func (o *workflowOp) Plan(p *plan.Planner) uint64 {
	o.bytes = 0
	if o.w.q.live() {
		o.w.batches.Step(p.Now(), o.apply)
		o.w.q.failures.releaseWaiting()
		o.w.changed()
	}
	return o.w.q.history.DependsOn()
}

// handleJob implements batches.Apply. It cancels, kills or releases a job, as the batches have decided.
func (o *workflowOp) apply(seq uint64, v batches.Verdict) (more bool) {
	w, q := o.w, o.w.q
	m := q.s.Planned(seq)
	if m == nil {
		return true
	}
	job, _ := q.rules.Read(m)
	if v == batches.Resume {
		awaitedMap := q.journals.AwaitedMap(seq, q.journals.Waits(seq, w.now()))
		o.bytes += q.suspensions.saveMapOutcome(seq, awaitedMap)
		q.journals.Wake(seq, w.now())
	}
	switch j := q.holderOf(m.Subject, &job); {
	case v == batches.Cancel || v == batches.CancelDescendant || w.batches.Cancelled(w.links(m)):
		q.cancel(m.Subject, seq, v == batches.CancelDescendant)
	case v == batches.Kill:
		w.kill(&job, j)
	case j != nil:
		due := q.debounces().Due(&job)
		if v == batches.Resume {
			due = 0
		}
		j.sched.Move(&job, due, w.now())
		j.changed()
	}
	o.bytes += len(m.Header) + len(m.Payload)
	return o.bytes < plan.StepBytes && !q.g.Planner.Full()
}

// killJob makes a job dead because of a dependency. Like a term, it removes the job if the queue has no dead-letter stream.
// Otherwise a job that no consumer has indexed yet dies in restoreIndexed.
func (w *workflows) kill(job *jobs.Job, j *jobConsumer) {
	_, detail := w.batches.Status(job.Seq)
	w.q.history.AddError(job.Seq, jsapi.JobReasonDependency, detail)
	if !w.q.deadLetter {
		w.q.end(job.Seq, cause{state: jsapi.JobDead, reason: jsapi.JobReasonDependency})
		return
	}
	if j != nil {
		w.abandon(job, j, detail)
		j.changed()
	}
	w.q.died(job.Seq, false)
}

// Done implements plan.Op.
func (o *workflowOp) Done(*plan.Planner) {
	o.w.stepping = false
	if o.w.q.live() {
		o.w.changed()
		o.w.q.notifyDead()
	}
}

// Fail implements plan.Op. The next leader continues.
func (o *workflowOp) Fail(bool) {}
