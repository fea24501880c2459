package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// parseSteps reads the checkpoint and the awaited signal of a reply.
func (o *ackOp) parseSteps(header, body []byte) (rejection string) {
	q := o.j.q
	o.steps, rejection = steps.ParseReply(header, body)
	switch {
	case o.steps == nil:
		return rejection
	case !q.g.hasLevel(feature.Checkpoints):
		return jsapi.ReplyErrUnknown
	case o.steps.Checkpoint != nil && !q.history.On():
		return jsapi.ReplyErrNoHistory
	case o.steps.Signal != "": // unless it suspends the job, it renews the lease
		o.ack.Kind = jsapi.AckProgress
	}
	return ""
}

// planSteps handles a reply with a checkpoint or an awaited signal. Both are ignored unless the reply holds the lease and
// has not timed out.
func (o *ackOp) applySteps(now int64) jobs.Result {
	q, sched := o.j.q, o.j.sched
	attempt := sched.Attempt(o.seq)
	if !o.holdsLease(attempt) || o.hasTimedOut(now) {
		return o.apply(now)
	}
	m := q.s.Planned(o.seq)
	if attempt.Gone || m == nil { // the job has left the queue, so only its failure job can use the checkpoint
		if o.steps.Checkpoint != nil {
			q.failures.links.SaveCheckpoint(o.seq, o.steps.Checkpoint)
		}
		result := o.apply(now)
		o.cancelled = o.ack.Kind == jsapi.AckProgress || o.snooze || o.wait != nil
		return result
	}
	o.rejection = o.steps.CheckDelivery(q.journals.WithArguments(m), q.out.MaxPayload())
	if o.rejection == "" && o.journal == nil {
		o.rejection = o.checkQuota(0)
		// The libraries of release 0.4.0 would kill the job for this answer. Without one, they repeat the reply.
		o.silent = o.rejection != "" && o.entry != nil
	}
	if o.rejection != "" {
		return jobs.Result{Outcome: unchanged}
	}
	if name := o.steps.Signal; name != "" {
		if value, ok := q.steps.Value(o.seq, name); ok {
			o.signal = append([]byte(jsapi.ReplyValue+" "), value...)
		} else if o.steps.Timeout == 0 {
			o.signal = []byte(jsapi.ReplyErrNoSignal)
		} else {
			job, _ := q.rules.Read(m)
			return o.awaitSignal(&job, now)
		}
	}
	return o.apply(now)
}

// awaitSignal suspends a job until it has the reply's signal, or the timeout is over.
func (o *ackOp) awaitSignal(job *jobs.Job, now int64) jobs.Result {
	o.takeNotes()
	result := o.j.sched.Snooze(o.seq, o.consumerSeq, 0, now)
	if result.Outcome == jobs.Retrying {
		until := o.steps.Deadline(now)
		o.j.sched.Move(job, until, now)
		o.j.q.steps.Suspend(o.seq, o.steps.Signal, until)
	}
	return result
}

// planSnooze ends the lease, and delays the job without using an attempt.
func (o *ackOp) sleep(now int64) jobs.Result {
	result := o.j.sched.Snooze(o.seq, o.consumerSeq, o.ack.Delay, now)
	if result.Outcome == jobs.Retrying {
		o.j.q.steps.Suspend(o.seq, "", jsapi.After(now, int64(o.ack.Delay)))
	}
	return result
}
