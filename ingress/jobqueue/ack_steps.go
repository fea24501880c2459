package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// parseSteps reads the checkpoint and the awaited signal of a reply.
func (r *workerReply) parseSteps(q *Queue, header, body []byte) (rejection string) {
	r.steps, rejection = steps.ParseReply(header, body)
	switch {
	case r.steps == nil:
		return rejection
	case r.steps.Checkpoint != nil && !q.history.On():
		return jsapi.ReplyErrNoHistory
	}
	return ""
}

// planSteps handles a reply with a checkpoint or an awaited signal. Both are ignored unless the reply holds the lease and
// has not timed out.
func (o *ackOp) planSteps(now int64) jobs.Result {
	q, sched := o.consumer.queue, o.consumer.scheduler
	attempt := sched.Attempt(o.seq)
	if !o.holdsLease(attempt) || o.hasTimedOut(now) {
		return o.planOrdinary(now)
	}
	m := q.plannedMessage(o.seq)
	if attempt.Gone || m == nil { // the job has left the queue, so only its failure job can use the checkpoint
		if o.steps.Checkpoint != nil {
			q.failures.links.SaveCheckpoint(o.seq, o.steps.Checkpoint)
		}
		result := o.planOrdinary(now)
		o.cancelled = o.kind.continuesAttempt()
		return result
	}
	o.rejection = o.steps.CheckDelivery(q.journals.WithArguments(m), q.sender.MaxPayload())
	if o.rejection == "" && o.journal == nil {
		o.rejection = o.admitToQuota(0)
		o.unconfirmed = o.rejection != "" && o.entry != nil // in a coalesced message, the protocol answers "-ERR again"
	}
	if o.rejection != "" {
		return jobs.Result{Outcome: unchanged}
	}
	if name := o.steps.Signal; name != "" {
		if value, ok := q.steps.Value(o.seq, name); ok {
			o.answer = append([]byte(jsapi.ReplyValue+" "), value...)
		} else if o.steps.Timeout == 0 {
			o.answer = []byte(jsapi.ReplyErrNoSignal)
		} else {
			job, _ := q.rules.Read(m)
			return o.awaitSignal(&job, now)
		}
	}
	return o.planOrdinary(now)
}

// awaitSignal suspends a job until it has the reply's signal, or the timeout is over.
func (o *ackOp) awaitSignal(job *jobs.Job, now int64) jobs.Result {
	o.saveReport()
	result := o.consumer.scheduler.Snooze(o.seq, o.consumerSeq, 0, now)
	if result.Outcome == jobs.Retrying {
		until := o.steps.Deadline(now)
		o.consumer.scheduler.Move(job, until, now)
		o.consumer.queue.steps.Suspend(o.seq, o.steps.Signal, until)
	}
	return result
}

// planSnooze ends the lease, and delays the job without using an attempt. A job that has only waited in its worker regains
// its position.
func (o *ackOp) planSnooze(now int64) jobs.Result {
	if o.unstarted && o.delay == 0 && o.consumer.scheduler.IsAhead(o.seq, o.consumerSeq) {
		return o.consumer.scheduler.Return(o.seq, o.consumerSeq, now)
	}
	result := o.consumer.scheduler.Snooze(o.seq, o.consumerSeq, o.delay, now)
	if result.Outcome == jobs.Retrying {
		o.consumer.queue.steps.Suspend(o.seq, "", jsapi.After(now, int64(o.delay)))
		o.noteNoHandler()
	}
	return result
}
