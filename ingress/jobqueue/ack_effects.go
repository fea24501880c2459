package jobqueue

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// saveReport stores the progress, checkpoint and error of a reply, if that comes from the holder of the lease. Call it
// before the scheduler gets the reply, because that may end the attempt.
func (o *ackOp) saveReport() {
	h := o.consumer.queue.history
	o.attempt = jobs.Attempt{}
	if !h.On() && !o.consumer.queue.control.Watches(o.seq) {
		return
	}
	o.attempt = o.consumer.scheduler.Attempt(o.seq)
	if !h.On() || !o.holdsLease(o.attempt) || o.attempt.Gone {
		return
	}
	if o.timedOut { // save only the error: the progress may describe a wait that will not happen
		if o.kind == replyNak || o.voidedByTimeout() {
			h.AddReplyError(o.seq, jsapi.JobReasonTimeout, &o.report)
		}
		return
	}
	if o.report.Progress != nil {
		h.SetProgress(o.seq, o.report.Progress)
	}
	if o.steps != nil && o.steps.Checkpoint != nil {
		o.consumer.queue.steps.Save(o.seq, o.steps.Checkpoint)
	}
	switch {
	case o.kind == replyNak, o.kind.statesOutcome() && o.report.Error != "":
		h.AddReplyError(o.seq, jsapi.JobReasonNak, o.failure())
	case o.kind == replyTerm:
		h.AddReplyError(o.seq, jsapi.JobReasonTerm, &o.report)
	default:
	}
}

// endCause describes a reply that removes its job from the queue. A term does so if there is no dead-letter stream.
func (o *ackOp) endCause() endCause {
	switch {
	case o.kind == replyCancel:
		return endCause{state: jsapi.JobCancelled, attempt: o.attempt}
	case o.kind == replyReplace:
		return endCause{state: jsapi.JobCancelled, attempt: o.attempt, reason: jsapi.JobReasonReplaced, retried: true}
	case o.cancelsSuperseded():
		return endCause{state: jsapi.JobCancelled, attempt: o.attempt, reason: jsapi.JobReasonReplaced, superseded: true}
	case o.kind == replyTerm || o.diesUnread:
		return endCause{state: jsapi.JobDead, attempt: o.attempt, reason: jsapi.JobReasonTerm, deathMarks: o.deathMarks()}
	}
	return endCause{
		state: jsapi.JobDone, attempt: o.attempt, result: o.report.Result, truncated: o.report.Truncated,
		runTime: o.result.Elapsed, unreadSeq: o.unreadSeq,
	}
}

// deathMarks describes the death that the reply causes.
func (o *ackOp) deathMarks() deathMarks {
	return deathMarks{handlerReturned: o.report.Succeeded || o.diesUnread, noFailureJob: o.noFailureJob || o.diesUnread}
}

// failure returns the report of a nak. After the last hold, its error also says why the job dies with attempts left.
func (o *ackOp) failure() *history.Reply {
	if !o.lastHold {
		return &o.report
	}
	report := o.report
	summary, stack, _ := strings.Cut(report.Error, "\n")
	text := fmt.Sprintf("%s (the job has been held for %d days)\n%s", summary, jobs.MaxHeldTime/(24*time.Hour), stack)
	report.Error = jobs.CutText(strings.TrimSpace(text), jsapi.MaxJobErrorBytes)
	return &report
}

// lateReply returns the part of a planned reply that matters for a job which was kept during its run.
func (o *ackOp) lateReply() lateReply {
	reply := lateReply{notifies: o.cancelled}
	// A checkpoint may describe a wait, which the reply can no longer begin.
	if o.steps != nil && o.steps.Signal == "" && !o.kind.pausesJob() {
		reply.checkpoint = o.steps.Checkpoint
	}
	journals := o.consumer.queue.journals
	keepsUnread := (o.journal != nil && o.journal.RestartsIfUnread) || journals.IsDigest(o.seq)
	mayRestart := keepsUnread && journals.Mailbox(o.seq).Unread() != nil
	if o.kind.isAck() && !o.kind.statesOutcome() && !mayRestart {
		reply.finished = &o.report
	}
	return reply
}

// finishRecord changes a dead job to done in its history record and its batches, when a late ack removes its dead letter.
func (o *ackOp) finishRecord(letter *record.Message) {
	q := o.consumer.queue
	q.history.Finish(o.seq, q.rules.ID(letter.Subject, letter.Header), &o.report)
	q.outputs.noteRecalled(o)
	q.batches.correctToDone(o.seq, q.batches.linksOf(letter), &o.report)
}

// waitForBatches ends the lease, and holds the job until the batches in the reply have ended. It rejects a reply that names
// a batch for which the job cannot wait.
func (o *ackOp) waitForBatches(now int64) jobs.Result {
	coordinator, sched := o.consumer.queue.batches, o.consumer.scheduler
	var wait batchWait
	if attempt := sched.Attempt(o.seq); o.holdsLease(attempt) && !attempt.Gone {
		wait, o.rejection = coordinator.prepareWait(o.seq, o.awaitedBatches)
		if o.rejection != "" {
			return jobs.Result{Outcome: unchanged}
		}
	}
	o.saveReport()
	result := sched.Snooze(o.seq, o.consumerSeq, 0, now)
	if result.Outcome == jobs.Retrying && coordinator.set.Suspend(o.seq, wait.batches, now) {
		sched.Move(&wait.job, jobs.WaitingDueTime, now)
	}
	coordinator.scheduleNextStep()
	return result
}

// sendAdvisories publishes JetStream's advisories for a nak, a term or a sampled ack.
func (o *ackOp) sendAdvisories() {
	r := &o.result
	if r.Outcome == jobs.Unknown || r.Outcome == jobs.Gone {
		return
	}
	advise := func(kind deliver.ActionKind) {
		o.consumer.handle.Advise(&deliver.Action{
			Kind: kind, Seq: o.seq, ConsumerSeq: o.consumerSeq, Delivered: r.Deliveries,
			Reason: o.termReason, Elapsed: int64(r.Elapsed),
		})
	}
	switch {
	case o.voidedByTimeout() || o.kind == replyNak:
		advise(deliver.ActNaked)
		if r.Outcome == jobs.Died {
			advise(deliver.ActMaxDeliver)
		}
	case o.diesUnread || o.kind == replyTerm:
		advise(deliver.ActTerminated)
	case o.kind.isAck():
		if o.consumer.countAckForSampling() {
			advise(deliver.ActSampled)
		}
	}
}

// countAckForSampling counts an ack, and returns true for sample_freq of every hundred.
func (j *jobConsumer) countAckForSampling() bool {
	j.sampleCredit += j.delivery.Config().SampleFreq
	picked := j.sampleCredit >= 100
	j.sampleCredit %= 100
	return picked
}
