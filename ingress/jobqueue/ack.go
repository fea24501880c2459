package jobqueue

import (
	"math"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// maxAckBytes bounds the workers' replies that wait for their commit in one group. They do not share the budget of
// publishes, which a flood can use up.
const maxAckBytes = 64 << 20

// unchanged is the outcome of a reply after which the job keeps its state and its lease: a renewal, a read, or a rejected
// reply. The scheduler never returns it.
const unchanged jobs.Outcome = math.MaxUint8

// Ack implements consumer.Jobs. It parses a worker's reply of any kind, and submits it to the planner as an ackOp.
func (j *jobConsumer) Ack(tok *jsapi.AckReply, header, body []byte, reply string) {
	g := j.queue.group
	j.delivery.Used(g.Clock.Now())
	delete(j.nonASCII.unanswered, tok.StreamSeq)
	o := &ackOp{consumer: j, seq: tok.StreamSeq, consumerSeq: tok.ConsumerSeq, inbox: reply}
	o.deliveries, o.published = tok.Delivered, tok.Timestamp
	if rejection := o.parse(j.queue, header, body); rejection != "" {
		o.rejectReply(rejection)
		return
	}
	o.size = plan.EventOverhead + len(reply) + len(header) + len(body)
	switch {
	case g.ackBytes+o.size > maxAckBytes:
		if reply != "" {
			j.queue.sender.Send(reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), nil)
		}
		return
	case o.kind == replyNext: // the reply subject receives the next job
		o.inbox = ""
		q, err := jsapi.ParseNextRequest(o.nextPull)
		j.handle.ExecuteActions(j.delivery.Pull(j.handle.Scratch(), &q, err, reply, g.Clock.Now()))
	}
	g.ackBytes += o.size
	j.queue.unplannedAcks++
	if o.kind == replyWait {
		j.queue.stream.Submit(o) // the planner's lane of publishes, so it follows the worker's children
		return
	}
	j.queue.submitOp(o)
}

// rejectReply answers a reply that has no effect. If the worker awaits no answer, it logs the rejection, once per consumer.
func (o *ackOp) rejectReply(answer string) {
	if j, q := o.consumer, o.consumer.queue; o.inbox == "" && !j.warnedOfReply {
		j.warnedOfReply = true
		q.group.Log.Warn("rejected the reply of a worker that awaits no answer; its job will run again",
			zap.String("account", q.stream.Row.Account), zap.String("stream", q.stream.Row.Name),
			zap.String("consumer", j.handle.Config().Name), zap.String("answer", answer))
	}
	o.sendAnswer([]byte(answer))
}

// ackOp carries a worker's reply through the planner. Plan gives the reply its effect. Done sends the answer and the
// advisories once that effect is committed.
type ackOp struct {
	plan.OpBase
	workerReply
	consumer *jobConsumer

	// The delivery, from the ack subject.
	seq, consumerSeq uint64
	deliveries       uint64
	published        int64

	inbox      string      // the subject for the answer, or "" if the worker awaits none
	entry      *replyEntry // gets the answer instead if the reply is part of a coalesced message
	size       int         // its share of Group.ackBytes
	wasPlanned bool        // Plan has run at least once; it runs again after a plan rebuild

	// The results of Plan.
	result      jobs.Result
	unconfirmed bool         // the reply is not confirmed, so the worker sends it again
	rejection   string       // the answer if the reply has no effect
	answer      []byte       // the answer otherwise; empty unless the reply asks for data, such as the value of a signal
	timedOut    bool         // the attempt had exceeded its timeout
	cancelled   bool         // the job has left the queue, so the answer tells the worker to stop
	diesUnread  bool         // the reply would finish the job, which dies instead because of its unread messages
	restarted   bool         // the reply has restarted its workflow
	unreadSeq   uint64       // the job that has got the unread messages
	lastHold    bool         // the job has been held for too long, and dies
	attempt     jobs.Attempt // before the reply took effect; empty unless a record or a request needs it
}

// resetResult clears the results of an earlier call of Plan.
func (o *ackOp) resetResult() {
	o.result = jobs.Result{}
	o.rejection = ""
	o.answer = nil
	o.timedOut = false
	o.cancelled = false
	o.diesUnread = false
	o.restarted = false
	o.lastHold = false
	o.unreadSeq = 0
}

// holdsLease reports whether the reply belongs to the job's current attempt.
func (o *ackOp) holdsLease(current jobs.Attempt) bool {
	return current.HasLease() && current.ConsumerSeq == o.consumerSeq
}

// hasTimedOut reports whether the reply's attempt has exceeded the job's timeout through its own fault.
func (o *ackOp) hasTimedOut(now int64) bool {
	return !o.blocked && o.consumer.scheduler.TimedOut(o.seq, o.consumerSeq, now)
}

// Plan implements plan.Op. It passes the reply to the scheduler, and then removes the job or marks it as dead if the
// scheduler's result calls for that.
func (o *ackOp) Plan(p *plan.Planner) uint64 {
	j := o.consumer
	if !o.wasPlanned {
		o.wasPlanned = true
		j.queue.unplannedAcks--
	}
	o.resetResult()
	deferred := o.entry != nil && o.entry.deferred
	o.unconfirmed = !j.canChange() || deferred
	if o.unconfirmed {
		return j.queue.stream.DependsOn()
	}
	if len(o.worker) > 0 {
		j.scheduler.SetWorker(o.seq, o.consumerSeq, cutWorkerName(string(o.worker)))
	}
	wasKept := j.queue.kept.has(o.seq) && (o.holdsLease(j.scheduler.Attempt(o.seq)) || j.queue.removals.acceptsLateAck(o))
	emitting := j.queue.outputs.attemptBefore(o)
	holder, holds := o.attemptToHold()
	switch {
	case o.journal != nil:
		o.result = o.planJournal(p.Now())
	case o.steps != nil:
		o.result = o.planSteps(p.Now())
	default:
		o.result = o.planOrdinary(p.Now())
	}
	j.queue.outputs.handleReply(o, emitting)
	if wasKept && o.rejection == "" {
		j.queue.kept.handleLateReply(o.seq, o.lateReply())
	}
	if holds && o.rejection == "" {
		o.planHold(&holder, p.Now())
	}
	if o.cancelled {
		j.scheduler.NoteNotified(o.seq)
	}
	o.countFailure()
	o.applyOutcome()
	j.recordAndRequestDispatch()
	return j.queue.stream.DependsOn()
}

// applyOutcome removes a job that has finished, or marks one as dead.
func (o *ackOp) applyOutcome() {
	j := o.consumer
	switch o.result.Outcome {
	case jobs.Finished:
		j.queue.endJob(o.seq, o.endCause())
	case jobs.Died:
		if detail := o.failure().Error; (o.kind == replyNak || o.timedOut) && detail != "" {
			j.scheduler.SetDeathDetail(o.seq, detail)
		}
		j.noteDeath(o.seq)
		j.queue.processDeath(o.seq, o.deathMarks())
	case jobs.Unknown:
		o.resolveUnknownJob()
	default:
	}
}

// resolveUnknownJob handles an ack for a job that this consumer does not have. It is confirmed only if the job has left the
// queue, as when the worker repeats an ack.
func (o *ackOp) resolveUnknownJob() {
	j, s := o.consumer, o.consumer.queue.planned
	m := j.queue.plannedMessage(o.seq)
	if m != nil && j.hasServices() && j.queue.consumerOf(m.Subject) != j { // a service has taken it since its lease expired
		o.result.Outcome = jobs.LeaseLost
	} else {
		o.unconfirmed = o.seq > s.State().LastSeq || m != nil
	}
}

// planOrdinary saves the reply's report, and calls the scheduler's method for its kind.
func (o *ackOp) planOrdinary(now int64) jobs.Result {
	sched := o.consumer.scheduler
	o.timedOut = o.hasTimedOut(now)
	if o.kind == replyWait && !o.timedOut {
		return o.waitForBatches(now)
	}
	o.lastHold = o.held && !o.timedOut && sched.IsLastHold(o.seq, o.consumerSeq, now)
	o.saveReport()
	if o.unstarted {
		sched.MarkUnstarted(o.seq, o.consumerSeq, now)
	}
	if o.voidedByTimeout() {
		return sched.Nak(o.seq, o.consumerSeq, jobs.Backoff, now)
	}
	switch o.kind {
	case replyNak:
		if o.held {
			return sched.Hold(o.seq, o.consumerSeq, o.delay, now)
		}
		return sched.Nak(o.seq, o.consumerSeq, o.delay, now)
	case replyTerm:
		return sched.Term(o.seq, o.consumerSeq, o.report.Error, now)
	case replyRenew:
		return o.renewLease(now)
	case replySnooze:
		return o.planSnooze(now)
	case replyPutOff:
		return o.planPutOff(now)
	default:
		return o.planAck(now)
	}
}

// renewLease extends the lease of a job that is still running.
func (o *ackOp) renewLease(now int64) jobs.Result {
	sched := o.consumer.scheduler
	extended := sched.Extend(o.seq, o.consumerSeq, o.delay, now)
	if !extended || o.timedOut {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	gone, cancelled := sched.Orphaned(o.seq)
	removalCancels := gone && o.consumer.queue.history.On() // with history, any removal counts
	o.cancelled = cancelled || removalCancels
	return jobs.Result{Outcome: unchanged}
}

// planAck finishes the job. A job that has a failure job can no longer succeed, but its worker may still end its lease.
func (o *ackOp) planAck(now int64) jobs.Result {
	sched, links := o.consumer.scheduler, o.consumer.queue.failures.links
	if !sched.Running(o.seq) && links.FailureSeq(o.seq) != 0 {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	if unread := o.consumer.queue.digests.unread(o.seq); unread != nil && !o.kind.statesOutcome() {
		return o.killAckedDigest(unread, now)
	}
	o.cancelled = links.Stopping(o.seq)
	o.recordRemovedRun()
	return sched.Ack(o.seq, o.consumerSeq, now)
}

// voidedByTimeout reports whether the reply is a snooze, wait or term from an attempt that has timed out. Such a reply still
// shows that the handler has stopped, so it counts as a nak.
func (o *ackOp) voidedByTimeout() bool {
	return o.timedOut && (o.kind.pausesJob() || o.kind == replyTerm)
}

// Done implements plan.Op.
func (o *ackOp) Done(*plan.Planner) {
	q := o.consumer.queue
	mayHaveDeadLetter := !o.unconfirmed && o.result.Outcome == jobs.Unknown && !o.kind.statesOutcome()
	if mayHaveDeadLetter {
		o.recallDeadLetter()
		return
	}
	q.group.ackBytes -= o.size
	if o.result.Late {
		o.consumer.noteLateAck()
	}
	switch {
	case o.unconfirmed:
		o.askToRepeat()
	case o.result.Outcome == jobs.LeaseLost:
		o.answerLeaseLost()
	case o.voidedByTimeout():
		o.sendAnswer([]byte(jsapi.ReplyErrLeaseLost))
		o.sendAdvisories()
	case o.rejection != "":
		o.rejectReply(o.rejection)
	case o.cancelled:
		o.sendAnswer([]byte(jsapi.ReplyErrCancelled))
	default:
		o.sendAnswer(o.answer)
		o.sendAdvisories()
	}
	if o.result.Outcome == jobs.Died {
		q.startMovingDead()
	}
}

// recallDeadLetter completes the ack of a job that has left the queue. If the job has become a dead letter, the ack can
// still remove that letter and count the job as done.
func (o *ackOp) recallDeadLetter() {
	q := o.consumer.queue
	ack := jsapi.AckReply{StreamSeq: o.seq, Delivered: o.deliveries, Timestamp: o.published}
	q.deadLetters.Recall(&ack, o.finishRecord, func(outcome jobs.Outcome) {
		q.group.ackBytes -= o.size
		switch outcome {
		case jobs.LeaseLost:
			o.sendAnswer([]byte(jsapi.ReplyErrLeaseLost))
		case jobs.Finished:
			o.consumer.noteLateAck()
			o.sendAnswer(nil)
		default:
			o.sendAnswer(nil)
		}
	})
}

// Fail implements plan.Op. It sends no answer, because the outcome is unknown. After a timeout, Done may still answer.
// Otherwise the worker repeats its reply.
func (o *ackOp) Fail(bool) {}

func (o *ackOp) sendAnswer(body []byte) {
	if o.entry != nil {
		o.entry.setAnswer(body)
	} else if o.inbox != "" {
		o.consumer.queue.sender.Send(o.inbox, nil, body)
	}
}
