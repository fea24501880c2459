package jobqueue

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// batchCoordinator connects the batches of a queue (package batches) to its stream and its schedulers. The batches decide
// which jobs wait. A scheduler only treats such a job as delayed until jobs.WaitingDueTime, so a new consumer asks the
// batches about each job of its backlog.
type batchCoordinator struct {
	queue      *Queue
	set        *batches.Set
	linkReader jobs.LinkReader

	stepping  bool  // a batchStepOp is in flight
	redriving bool  // a redriveDependentsOp is in flight
	timer     int64 // as set in the group's timers
	rejectOps int   // the number of rejectOps in flight
}

func newBatchCoordinator(q *Queue) *batchCoordinator {
	c := &batchCoordinator{queue: q, set: batches.New(batches.Env{
		Rows: q.planned.JobRows(wholeQueue), HasLetter: q.deadLetters.Has,
		BatchEnded: func(name jobs.Name) { q.control.BatchEnded(name) },
		AgeFrom:    q.batchAgeFrom, Cascaded: q.failures.noteCascaded, EarlierSeqs: q.steps.EarlierSeqs,
		Batches: q.batchesOf,
	})}
	c.linkReader.Rules = q.rules
	c.set.Keep, c.set.Max = q.stream.Config().BatchLimits()
	if q.stream.Config().History() != "" {
		c.set.Load()
	}
	return c
}

// batchesOf returns the batches in the headers of a stored job, or nil.
func (q *Queue) batchesOf(seq uint64) []jobs.Batch {
	m := q.plannedMessage(seq)
	if m == nil {
		return nil
	}
	return q.batches.linksOf(m).Batches
}

// applyConfig takes the limits from the queue's planned configuration.
func (c *batchCoordinator) applyConfig() {
	keep := c.set.Keep
	c.set.Keep, c.set.Max = c.queue.stream.Config().BatchLimits()
	if keep != c.set.Keep {
		c.scheduleNextStep()
	}
}

// reload discards the planned state, after the plan was rebuilt.
func (c *batchCoordinator) reload() {
	c.set.Load()
	c.scheduleNextStep()
}

// scheduleNextStep must follow every call that may have changed the batches. It sets the timer for their next step. The
// engine runs timers before it dispatches and proposes, so the end of a batch and the next lease of its waiter share a
// commit.
func (c *batchCoordinator) scheduleNextStep() {
	q := c.queue
	if err := c.set.Err(); err != nil {
		q.group.Planner.Fatal(&plan.RowError{Stream: q.stream.Row.ID, Err: err})
	}
	c.continueRedrives()
	at := c.set.Deadline()
	if at == jobs.Never || c.stepping || q.stream.Gone {
		at = noTimer
	}
	if at != c.timer {
		c.timer = at
		q.group.Timers.Set(c, at)
	}
}

// Due implements leader.Timer.
func (c *batchCoordinator) Due(int64) {
	c.timer, c.stepping = noTimer, true
	c.queue.submitBackgroundOp(&batchStepOp{coordinator: c})
}

func (c *batchCoordinator) now() int64 { return c.queue.now() }

func (c *batchCoordinator) linksOf(m *record.Message) jobs.Links {
	return c.linkReader.Read(m.Subject, m.Header)
}

// AdmitJob returns an error if its parent or its batches reject a new job.
func (c *batchCoordinator) AdmitJob(subject string, header []byte) *jsapi.Error {
	links := c.linkReader.Read(subject, header)
	if err := c.queue.checkParent(links.Parent); err != nil {
		return err
	}
	return c.set.Admit(links)
}

// PreviewAdmission returns an AdmitJob for the jobs of an atomic publish. Each call takes the earlier ones into account.
func (c *batchCoordinator) PreviewAdmission() func(subject string, header []byte) *jsapi.Error {
	p := c.set.Preview()
	return func(subject string, header []byte) *jsapi.Error {
		links := c.linkReader.Read(subject, header)
		if err := c.queue.checkParent(links.Parent); err != nil {
			return err
		}
		return p.Admit(links)
	}
}

// addJob adds a new job to its batches, and holds it if it waits for any. Its consumer j, which may be nil, has added it.
func (c *batchCoordinator) addJob(m *record.Message, job *jobs.Job, j *jobConsumer) {
	if !job.Linked {
		return
	}
	p := c.publishOf(m)
	c.set.Accept(p)
	if c.set.Add(m.Seq, p.Links, c.now()) && j != nil {
		j.scheduler.Move(job, jobs.WaitingDueTime, c.now())
	}
	if p.Parent != nil && c.queue.leaseIsValid(p.Parent) { // a redriven child names a lease that has ended
		c.adoptChild(p.Links)
	}
	c.scheduleNextStep()
}

// mayKnowJob returns false if the batches certainly have no row about a job. It reads no rows.
func (c *batchCoordinator) mayKnowJob(job *jobs.Job) bool { return job.Linked || c.set.HasUnlinked() }

// restoreIndexed is called for every job that a new consumer finds in its backlog. It holds the job if that waits for a
// batch, and marks it as dead if its wait has failed.
func (c *batchCoordinator) restoreIndexed(job *jobs.Job, j *jobConsumer) {
	if !c.mayKnowJob(job) {
		return
	}
	switch status, detail := c.set.Status(job.Seq); status {
	case batches.Waiting:
		j.scheduler.Move(job, jobs.WaitingDueTime, c.now())
	case batches.Failed:
		c.killIndexed(job, j, detail)
		c.queue.group.Post(c.queue.startMovingDead)
	case batches.Free:
	}
}

// killIndexed marks a job of the consumer j as dead because of a dependency.
func (c *batchCoordinator) killIndexed(job *jobs.Job, j *jobConsumer, detail string) {
	if j.scheduler.Abandon(job, jobs.ReasonDependency, detail, c.now()) {
		j.noteDeath(job.Seq)
	}
}

// countEnd counts a job that has left the queue in its batches, and sets info.Steps. Its consumer j may be nil.
func (c *batchCoordinator) countEnd(m *record.Message, job *jobs.Job, j *jobConsumer, info *jsapi.JobInfo) {
	if !c.mayKnowJob(job) {
		return
	}
	links := c.linksOf(m)
	if j != nil && j.scheduler.Running(m.Seq) {
		c.set.Stopping(m.Seq, links)
	}
	if c.queue.kept.has(m.Seq) {
		info.Steps = jobs.BatchTexts(c.set.EndKept(links, &jsapi.JobResult{Seq: m.Seq, State: info.State}, c.now()))
		c.scheduleNextStep()
		return
	}
	awaited := c.set.End(m.Seq, links, info.State, c.now())
	info.Steps = jobs.BatchTexts(awaited)
	if info.DeadSeq != 0 {
		c.set.AddLetter(m.Seq, links, info.DeadSeq)
	}
	final := *info
	final.Seq = m.Seq
	if final.State == jsapi.JobDead {
		c.queue.history.Describe(&final, m) // for its last error
	}
	result := batches.ResultOf(&final)
	c.set.Conclude(links, &result, info.DeadSeq, c.now())
	if info.Reason == jsapi.JobReasonDependency {
		c.set.ResumeLate(links, info.DeadSeq)
	}
	c.scheduleNextStep()
}

// correctToDone changes a job from failed to done in its batches, after a late ack or JOB.SKIP.
func (c *batchCoordinator) correctToDone(seq uint64, links jobs.Links, ack *history.Reply) {
	c.set.Correct(links, &jsapi.JobResult{
		Seq: seq, State: jsapi.JobDone, Result: ack.Result, ResultTruncated: ack.Truncated,
	})
	c.scheduleNextStep()
}

// noteStopped is called when the last lease of a job ends. A batch may have waited for that.
func (c *batchCoordinator) noteStopped(seq uint64) {
	if c.set.Stopped(seq) {
		c.scheduleNextStep()
	}
}

// markChildrenHandled keeps redrives from running the children of a job that has a failure job.
func (c *batchCoordinator) markChildrenHandled(seq uint64) {
	c.set.MarkChildrenHandled(seq)
	c.scheduleNextStep()
}

// endWait ends a job's wait for batches, because a request or another event has made the job due.
func (c *batchCoordinator) endWait(job *jobs.Job) {
	if c.mayKnowJob(job) {
		c.set.EndWait(job.Seq, c.now())
		c.scheduleNextStep()
	}
}

// describeJob corrects the info of a stored job that is debounced, waits for batches, or is delayed for ever.
func (c *batchCoordinator) describeJob(info *jsapi.JobInfo, job *jobs.Job) {
	if job.Latest != 0 { // it is debounced
		debounced := *job
		debounced.Due = c.queue.debounceRows().Due(job)
		job = &debounced
		if info.Consumer == "" {
			job.Describe(info, c.now())
		}
	}
	if c.mayKnowJob(job) && c.set.Describe(info) != batches.Free && info.State != jsapi.JobDead {
		info.Due = (time.Time{})
		hasOwnDelay := job.Due > max(c.now(), job.Time) && len(info.Steps) == 0
		if hasOwnDelay {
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
type batchWait struct {
	job     jobs.Job
	batches []jobs.Batch
}

// prepareWait resolves the names of the batches for which a running job wants to wait. It returns the answer to the worker
// if the job cannot wait for them.
func (c *batchCoordinator) prepareWait(seq uint64, names []string) (s batchWait, rejection string) {
	m := c.queue.plannedMessage(seq)
	if m == nil {
		return s, jsapi.ReplyErrBadBatch
	}
	s.job, _ = c.queue.rules.Read(m)
	s.batches = s.job.Batches(names)
	switch {
	case !c.set.CanSuspend(seq, c.linksOf(m), s.batches):
		return s, jsapi.ReplyErrBadBatch
	case !c.set.CanHold(seq, s.batches):
		return s, fmt.Sprintf("%s: a job may hold %d batches of children or results",
			jsapi.ReplyErrBadBatch, batches.MaxHeld)
	}
	return s, ""
}

// batchStepOp is one step of the background work on batches, such as releasing waiters; see batches.Set.Step.
type batchStepOp struct {
	plan.OpBase
	coordinator *batchCoordinator
	bytes       int // of the jobs that Plan has read
}

// Plan implements plan.Op.
func (o *batchStepOp) Plan(p *plan.Planner) uint64 {
	o.bytes = 0
	if o.coordinator.queue.canChange() {
		o.coordinator.set.Step(p.Now(), o.handleJob)
		o.coordinator.queue.releaseUnblocked()
		o.coordinator.scheduleNextStep()
	}
	return o.coordinator.queue.history.DependsOn()
}

// handleJob implements batches.Apply. It cancels, kills or releases a job, as the batches have decided.
func (o *batchStepOp) handleJob(seq uint64, v batches.Verdict) (more bool) {
	c, q := o.coordinator, o.coordinator.queue
	m := q.plannedMessage(seq)
	if m == nil || q.kept.leadsTo(c.set.Keeper(), seq) {
		return true
	}
	job, _ := q.rules.Read(m)
	if v == batches.Resume {
		awaitedMap := q.journals.AwaitedMap(seq, q.journals.Waits(seq, c.now()))
		o.bytes += q.suspensions.saveMapOutcome(seq, awaitedMap)
		q.journals.Wake(seq, c.now())
	}
	switch j := q.consumerWithJob(m.Subject, &job); {
	case removal.IsRoot(c.set.Keeper()):
		q.removals.removeDescendant(m, &job, c.set.Keeper())
	case v == batches.Cancel || v == batches.CancelDescendant || c.set.Cancelled(seq, c.linksOf(m)):
		why := endCause{cascaded: v == batches.CancelDescendant}
		if keeper := c.set.Keeper(); q.kept.store.HasRoot(keeper) {
			why.keptFor = keeper
		}
		q.cancelJob(m.Subject, seq, why)
	case v == batches.Kill:
		c.killJob(&job, j)
	case j != nil:
		due := q.debounceRows().Due(&job)
		if v == batches.Resume {
			due = 0
		}
		j.scheduler.Move(&job, due, c.now())
		j.recordAndRequestDispatch()
	}
	o.bytes += len(m.Header) + len(m.Payload)
	return o.bytes < plan.StepBytes && !q.group.Planner.Full()
}

// killJob makes a job dead because of a dependency. Like a term, it removes the job if the queue has no dead-letter stream.
// Otherwise a job that no consumer has indexed yet dies in restoreIndexed.
func (c *batchCoordinator) killJob(job *jobs.Job, j *jobConsumer) {
	_, detail := c.set.Status(job.Seq)
	c.queue.history.AddError(job.Seq, jsapi.JobReasonDependency, detail)
	if !c.queue.hasDeadLetterStream {
		c.queue.endJob(job.Seq, endCause{state: jsapi.JobDead, reason: jsapi.JobReasonDependency})
		return
	}
	if j != nil {
		c.killIndexed(job, j, detail)
		j.recordAndRequestDispatch()
	}
	c.queue.processDeath(job.Seq, deathMarks{})
}

// Done implements plan.Op.
func (o *batchStepOp) Done(*plan.Planner) {
	o.coordinator.stepping = false
	if o.coordinator.queue.canChange() {
		o.coordinator.scheduleNextStep()
		o.coordinator.queue.startMovingDead()
	}
}

// Fail implements plan.Op. The next leader continues.
func (o *batchStepOp) Fail(bool) {}
