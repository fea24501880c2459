package jobqueue

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/kept"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A job ends in these steps, all in one envelope:
//
//  1. endJob removes its message. If the stream removes the message itself, it calls Removed instead.
//  2. Both call planEffectsOfRemoval, which frees the job's names, and then takes the next steps in order.
//  3. prepareFailureAndCascade builds the failure job and cancels the descendants, while the job still has its saved state.
//  4. reportFinalInfo passes the final info to the batches, the history and the waiting requests.
//  5. planEffectsOfRemoval deletes the saved state unless the job is kept, removes the job from its scheduler, and
//     stores the failure job.
//
// A job that dies stays in the queue at first, so processDeath only takes step 3 and stores the failure job. The other steps
// follow when its dead letter is stored.

// An endCause describes why a job leaves its queue.
type endCause struct {
	deathMarks

	state     jsapi.JobState
	reason    string
	attempt   jobs.Attempt // the attempt whose reply has ended the job; if empty, reportFinalInfo asks the job's consumer
	result    []byte
	truncated bool   // the worker has truncated the result
	byHand    string // see jsapi.JobInfo.ByHand
	letterSeq uint64 // the sequence of the dead letter
	unreadSeq uint64 // see jsapi.JobInfo.UnreadSeq

	runTime       time.Duration // the length of the attempt that has finished the job, or 0
	countedAsDead bool          // the statistics have counted the job as dead
	retried       bool          // the statistics have counted a failed attempt, and another job is the retry

	expired     bool   // by its TTL or by max_age
	removed     bool   // by a limit, a purge or a delete request
	evicted     bool   // it is removed by a limit
	superseded  bool   // it was replaced after it had begun its work, which its failure task must undo
	cascaded    bool   // it is cancelled with its descendants, because an ancestor has ended
	keptFor     uint64 // the root for which it is kept: that ancestor if it is dead, or a removal; see keptJobs
	diesInQueue bool   // it has just died, and stays in the queue until it is moved to the dead letters
	restarted   bool   // its arguments are not the payload of its message; Queue.planEffectsOfRemoval sets it
	failureSeq  uint64 // its failure job, or 0; Queue.planEffectsOfRemoval sets it

	removal      uint64    // the root of the purge or the bulk cancel that ends it, or 0
	entry        *kept.Job // what that removal keeps of it
	withChildren bool      // that removal includes its descendants
	unrecorded   bool      // it gets no record, so its ID is free
	keepsJournal bool      // it is kept, and has a journal or may still get one; keptJobs.keep sets it
}

// deathMarks are what the last reply of a dead job says about its work.
type deathMarks struct {
	handlerReturned bool // it has died although its handler had returned a result
	noFailureJob    bool // its work must not be undone
}

// doneByWorker reports whether the ack of a running attempt has finished the job. Such a job cannot have a failure job.
func (c *endCause) doneByWorker() bool { return c.state == jsapi.JobDone && c.attempt.HasLease() }

// leavesForLetter reports whether the job has died earlier, and now moves to the dead-letter stream.
func (c *endCause) leavesForLetter() bool { return c.letterSeq != 0 }

// needsFailureJob reports whether the cause starts the job's failure task. A job that leaves for its dead letter has started
// that already, when it died.
func (c *endCause) needsFailureJob() bool {
	dropped := c.reason == jsapi.JobReasonReplaced && !c.superseded
	failed := c.state != jsapi.JobDone && !dropped && !c.removed
	return failed && !c.leavesForLetter() && !c.noFailureJob
}

// endJob removes a job from the stream, and plans all that follows from that.
func (q *Queue) endJob(seq uint64, why endCause) {
	if m := q.planned.RemoveJob(seq); m != nil {
		q.planEffectsOfRemoval(m, &why)
	}
}

// Removed implements plan.Indexer. A job that the stream removes, as for a limit or a delete request, is cancelled.
func (q *Queue) Removed(m *record.Message) {
	q.planEffectsOfRemoval(m, &endCause{state: jsapi.JobCancelled, removed: true})
}

// Evicted implements plan.EvictionIndexer.
func (q *Queue) Evicted(m *record.Message) {
	q.planEffectsOfRemoval(m, &endCause{state: jsapi.JobCancelled, removed: true, evicted: true})
}

// expireJob implements leader.Stream.ExpireJob. The children of a workflow end with it. It returns the size of the failure
// job that it has stored, if any.
func (q *Queue) expireJob(seq uint64) (stored uint64) {
	before := q.failures.storedBytes
	if q.journals.Entries(seq) > 0 {
		controlIndex{q}.CancelChildren(seq)
	}
	q.endJob(seq, endCause{state: jsapi.JobCancelled, expired: true})
	return q.failures.storedBytes - before
}

// processDeath stores the failure job of a job that has just died. The dead job stays in the queue until it is moved to the
// dead letters.
func (q *Queue) processDeath(seq uint64, marks deathMarks) {
	if m := q.plannedMessage(seq); m != nil {
		why := endCause{state: jsapi.JobDead, diesInQueue: true, deathMarks: marks}
		job, _ := q.rules.Read(m)
		q.late.noteEnd(&job, &why)
		q.failures.releaseKey(seq)
		q.failures.storeFailureJob(q.prepareFailureAndCascade(m, &why))
	}
}

// prepareFailureAndCascade is called for a job that will not run again. It cancels the job's descendants if its option asks
// for that. It returns the job's failure job, or nil, which the caller passes to storeFailureJob.
func (q *Queue) prepareFailureAndCascade(m *record.Message, why *endCause) (failureJob *record.Message) {
	if why.needsFailureJob() {
		failureJob = q.failures.prepareFailureJob(m, why)
	}
	if failureJob != nil && why.superseded {
		q.failures.links.SetReason(m.Seq, why.reason)
	}
	cascades := !why.leavesForLetter() && (why.withChildren || q.journals.CancelsChildren(m.Seq))
	if why.cascaded { // the ancestor's cascade cancels them, but a failure job needs a cascade of its own to wait for
		cascades = failureJob != nil
	}
	switch {
	case !cascades:
		return failureJob
	case why.diesInQueue:
		q.kept.addRoot(m.Seq)
	default:
		q.batches.set.Cascade(m.Seq, cmp.Or(why.removal, why.keptFor))
	}
	q.batches.scheduleNextStep()
	return failureJob
}

// planEffectsOfRemoval plans everything that follows from the removal of a job or a schedule. Only a full purge bypasses it.
func (q *Queue) planEffectsOfRemoval(m *record.Message, why *endCause) {
	q.steps.TrimConsumerSeqFloor(q.planned.State().FirstSeq)
	job, ok := q.rules.Read(m)
	if !ok { // the message is a schedule
		q.scheduleRows().Remove(m.Seq)
		q.late.Take(m.Seq)
		q.control.Changed(m.Seq)
		return
	}
	stored := m
	m = q.journals.WithArguments(stored)
	why.restarted = m != stored
	q.stats.countEnd(m.Subject, why)
	if !why.expired {
		q.noteUse()
	}
	q.freeNames(&job)
	q.labels.Remove(labelindex.TagsOf(job.Labels, job.Tenant), job.Seq)
	q.tenants.Removed(&job)
	q.late.noteEnd(&job, why)
	if job.Aliased {
		q.passOnAlias(&job, why)
	} else if why.leavesForLetter() {
		q.leaveIDToSuccessor(&job)
	}
	j := q.consumerWithJob(m.Subject, &job)
	if why.keptFor != 0 {
		q.kept.keep(m, &job, j, why)
	} else {
		q.kept.endRoot(m.Seq, why.letterSeq)
	}
	failureJob := q.prepareFailureAndCascade(m, why)
	if why.doneByWorker() {
		q.group.Acks.JobFinished()
	} else { // even a done job may have a failure job, if JOB.FINISH ends it after its death
		why.failureSeq = q.failures.links.FailureSeq(m.Seq)
	}
	if q.needsFinalInfo(&job, why) {
		q.reportFinalInfo(m, &job, j, why)
	}
	q.outputs.end(m.Seq, why.letterSeq)
	q.endSavedState(m, why)
	if why.state == jsapi.JobDone { // otherwise a dead letter or a failure job may keep the state
		q.quota.Release(m.Seq)
	}
	if j != nil {
		j.scheduler.Remove(&job, q.now())
		j.recordAndRequestDispatch()
	}
	q.failures.storeFailureJob(failureJob)
}

// endSavedState deletes the saved state of a job that has left the queue, as far as the job is not kept.
func (q *Queue) endSavedState(m *record.Message, why *endCause) {
	if why.keptFor == 0 {
		q.steps.End(m.Seq)
		q.failures.cleanUpJob(m, why)
		return
	}
	if why.keepsJournal {
		q.journals.Keep(m.Seq)
	}
	if q.failures.links.IsFailureJob(m) {
		q.failures.releaseKey(m.Seq)
	}
}

// releaseUnblocked lets the jobs run that have waited for a lease or a cascade which has just ended.
func (q *Queue) releaseUnblocked() {
	q.kept.releaseStopped()
	q.failures.unblockFailureJobs()
}

// needsFinalInfo reports whether anything depends on reportFinalInfo. Most jobs of a purge have nothing that does.
func (q *Queue) needsFinalInfo(job *jobs.Job, why *endCause) bool {
	isPlain := why.unrecorded && why.entry != nil && len(why.entry.Errors)+len(why.entry.Progress) == 0 &&
		!q.batches.mayKnowJob(job)
	return (q.history.On() && !isPlain) || q.control.Watches(job.Seq)
}

// reportFinalInfo passes the final info of a job to its batches, its history and the requests that wait for it. Its consumer
// j, which may be nil, still knows the job.
func (q *Queue) reportFinalInfo(m *record.Message, job *jobs.Job, j *jobConsumer, why *endCause) {
	info := jsapi.JobInfo{
		State: why.state, Reason: why.reason, Result: why.result, ResultTruncated: why.truncated, DeadSeq: why.letterSeq,
		FailureSeq: why.failureSeq, UnreadSeq: why.unreadSeq, HasOutput: q.outputs.store.Has(m.Seq),
		Purged: why.removed, ByHand: why.byHand,
	}
	if r := q.failures.links.RecordOf(m); r != nil {
		info.FailureOf = r.Seq
	}
	q.batches.countEnd(m, job, j, &info)
	q.steps.Summarize(m.Seq, &info)
	q.journals.Summarize(m.Seq, &info, q.group.openEnvelope())
	if why.state == jsapi.JobDone {
		q.stats.countUnread(info.Unread)
	}
	if j != nil {
		attempt := why.attempt
		if attempt.Number == 0 {
			attempt = j.scheduler.Attempt(m.Seq)
		}
		j.describeAttempt(&info, m, job, attempt)
	}
	switch {
	case why.unrecorded:
		q.history.EndUnrecorded(&info, m)
	case q.history.On():
		info.CustomHeaders = jobs.HasCustomHeaders(m.Header)
		q.history.End(&info, m, job.ID, q.receiptsOf(m.Seq), q.linkSource(why))
	default:
		q.history.Describe(&info, m)
	}
	if q.control.Watches(m.Seq) {
		final := info
		final.Ended = cmp.Or(info.Ended, jobs.Timestamp(q.now()))
		q.control.Ended(&final)
	}
}

// linkSource returns the stream whose message a job's record may link to, or 0.
func (q *Queue) linkSource(why *endCause) record.StreamID {
	if why.doneByWorker() && !why.restarted {
		return q.planned.ID
	}
	return 0
}
