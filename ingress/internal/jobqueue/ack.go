package jobqueue

import (
	"bytes"
	"encoding/json"
	"math"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/journal"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/steps"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// maxAckBytes bounds the workers' replies that wait for their commit in one group. They do not share the budget of
// publishes, which a flood can use up.
const maxAckBytes = 64 << 20

// hdrBlocked marks the snooze of a job whose thread was blocked by another job. A timeout then does not count as a failure.
const hdrBlocked = "X-Holdfast-Blocked"

// hdrUnstarted marks the snooze of a job whose handler was never called. Its delivery does not count against the rate limit.
const hdrUnstarted = "X-Holdfast-Unstarted"

// unchanged is the outcome of a reply after which the job keeps its state and its lease: a renewal, a read, or a rejected
// reply. The scheduler never returns it.
const unchanged jobs.Outcome = math.MaxUint8

// Ack implements consumer.Jobs. It parses a worker's reply of any kind, and submits it to the planner as an ackOp.
func (j *jobConsumer) Ack(tok *jsapi.AckReply, header, body []byte, reply string) {
	g := j.queue.group
	j.delivery.Used(g.Clock.Now())
	delete(j.nonASCII.unanswered, tok.StreamSeq)
	o := &ackOp{consumer: j, seq: tok.StreamSeq, consumerSeq: tok.ConsumerSeq, ack: jsapi.ParseAck(body), inbox: reply}
	o.deliveries, o.published = tok.Delivered, tok.Timestamp
	if rejection := o.parseReply(header, body); rejection != "" {
		o.rejectReply(rejection)
		return
	}
	o.size = leader.EventOverhead + len(reply) + len(header) + len(body)
	switch {
	case g.ackBytes+o.size > maxAckBytes:
		if reply != "" {
			j.queue.sender.Send(reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), nil)
		}
		return
	case o.ack.Kind == jsapi.AckNext: // the reply subject receives the next job
		o.inbox = ""
		q, err := jsapi.ParseNextRequest(o.ack.Next)
		j.handle.ExecuteActions(j.delivery.Pull(j.handle.Scratch(), &q, err, reply, g.Clock.Now()))
	}
	g.ackBytes += o.size
	j.queue.unplannedAcks++
	if o.awaitedBatches != nil {
		j.queue.stream.Submit(o) // the planner's lane of publishes, so it follows the worker's children
		return
	}
	j.queue.submitOp(o)
}

// parseReply fills in the parts of a reply that only job queues accept; jsapi.ParseAck has read JetStream's part. Like all
// parse and check methods of a reply, it returns the answer if the reply must be rejected, and otherwise "".
func (o *ackOp) parseReply(header, body []byte) (rejection string) {
	body, rejection = o.parseJournal(body)
	if rejection != "" {
		return rejection
	}
	rejection = o.parseOrdinary(header, body)
	if o.journal != nil && o.journal.Verb == journal.VerbDone {
		o.report.Result = o.journal.Result
	}
	return rejection
}

// parseOrdinary reads a reply without its workflow part: the verb and its argument, the checkpoint, and the report.
func (o *ackOp) parseOrdinary(header, body []byte) (rejection string) {
	valid := o.parseRenewalOrSnooze(header, body)
	rejection = o.parseWait(body)
	if rejection != "" {
		return rejection
	}
	rejection = o.parseSteps(header, body)
	if rejection != "" {
		return rejection
	}
	if !valid {
		return jsapi.ReplyErrBadDuration
	}
	var delayed, isText bool
	if o.ack.Kind == jsapi.AckNak {
		delayed, isText = o.parseNak(bytes.TrimSpace(body[len(jsapi.ReplyNak):]))
	}
	o.worker, _ = jsapi.HeaderGet(header, jsapi.HdrJobWorker)
	o.ack.HasDelay = delayed && !isText // parseReport takes the argument of a nak without a delay as its error text
	rejection = o.parseReport(header, body)
	o.ack.HasDelay = delayed
	if rejection == "" && o.ack.Kind == jsapi.AckUnknown && !o.snooze && o.awaitedBatches == nil {
		return jsapi.ReplyErrUnknown
	}
	if after := jobs.HeaderValue(header, jsapi.HdrJobRetryAfter); after != nil && o.ack.Kind == jsapi.AckNak {
		o.ack.Delay, o.ack.HasDelay = jobs.ParseDelay(string(after))
		if !o.ack.HasDelay {
			return jsapi.ReplyErrBadDuration
		}
	}
	return rejection
}

// parseRenewalOrSnooze reads the argument of these two replies, and ignores any other reply. It returns false if the
// duration is invalid.
func (o *ackOp) parseRenewalOrSnooze(header, body []byte) (valid bool) {
	if arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplyProgress)); ok {
		o.ack.Kind = jsapi.AckProgress
		o.ack.Delay, valid = jobs.ParseExtension(arg)
		return valid
	}
	arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplySnooze))
	if !ok || !o.consumer.queue.supportsJobControl() {
		return true
	}
	o.snooze = true
	o.blocked = string(jobs.HeaderValue(header, hdrBlocked)) == "true"
	o.unstarted = string(jobs.HeaderValue(header, hdrUnstarted)) == "true"
	o.unreadable = o.consumer.queue.parseUnreadable(header)
	o.ack.Delay, valid = jobs.ParseDelay(string(bytes.TrimSpace(arg)))
	return valid
}

// parseNak reports whether the argument of a nak gives a delay, and whether it is the text of an error. JetStream's parser
// takes any JSON object for a delay, of zero if it names none.
func (o *ackOp) parseNak(arg []byte) (delayed, isText bool) {
	if !o.ack.HasDelay {
		o.ack.Delay, delayed = parseNakDelay(arg)
		return delayed, !delayed
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(arg, &fields) != nil {
		return true, false
	}
	for key, value := range fields {
		delayed = delayed || strings.EqualFold(key, "delay") && string(value) != "null"
	}
	return delayed, !delayed || len(fields) > 1
}

// parseNakDelay reads the delays that JetStream's parser does not know. A number alone is the text of an error, such as an
// HTTP status.
func parseNakDelay(arg []byte) (time.Duration, bool) {
	arg = bytes.TrimSpace(arg)
	if len(bytes.Trim(arg, "+-.0123456789 ")) == 0 {
		return 0, false
	}
	delay, err := jsapi.ParseDuration(string(arg))
	return delay, err == nil
}

// parseWait reads a reply that asks to wait for batches, and ignores any other reply.
func (o *ackOp) parseWait(body []byte) (rejection string) {
	q := o.consumer.queue
	arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplyWait))
	switch {
	case !ok:
		return ""
	case len(arg) > 0 && arg[0] != ' ' || !q.group.hasLevel(feature.Batches):
		return jsapi.ReplyErrUnknown
	case !q.history.On():
		return jsapi.ReplyErrNoHistory
	}
	o.awaitedBatches = jobs.SplitBatches(bytes.TrimSpace(arg), jsapi.MaxJobAfter)
	if o.awaitedBatches == nil {
		return jsapi.ReplyErrBadBatch
	}
	return ""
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

// ackOp is a worker's reply to a delivery: an ack, nak, term, renewal, snooze or wait, possibly with state to save. Plan
// gives it its effect. Done sends the answer and the advisories once that effect is committed.
type ackOp struct {
	plan.OpBase
	consumer *jobConsumer

	// The delivery, from the ack subject.
	seq, consumerSeq uint64
	deliveries       uint64
	published        int64

	// The content of the reply.
	ack            jsapi.Ack // the Delay of AckProgress is the argument of jobs.Scheduler.Extend
	snooze         bool      // ack has no Kind, and its Delay is that of the snooze
	blocked        bool      // see hdrBlocked
	unstarted      bool      // see hdrUnstarted
	unreadable     string    // see hdrUnreadable
	awaitedBatches []string  // the batches of a reply that suspends the job; ack then has no Kind
	statedOutcome  ackOutcome
	worker         []byte         // the worker's name, if it has sent one
	report         history.Reply  // the job's progress, result or error
	steps          *steps.Reply   // nil without a checkpoint or a signal
	journal        *journal.Reply // nil unless it is the reply of a workflow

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
	switch {
	case o.journal != nil:
		o.result = o.planJournal(p.Now())
	case o.steps != nil:
		o.result = o.planSteps(p.Now())
	default:
		o.result = o.planOrdinary(p.Now())
	}
	o.countFailure()
	switch o.result.Outcome {
	case jobs.Finished:
		j.queue.endJob(o.seq, o.endCause())
	case jobs.Died:
		if (o.ack.Kind == jsapi.AckNak || o.timedOut) && o.report.Error != "" {
			j.scheduler.SetDeathDetail(o.seq, o.report.Error)
		}
		j.noteDeath(o.seq)
		j.queue.processDeath(o.seq, o.diesAfterHandlerReturned())
	case jobs.Unknown:
		o.resolveUnknownJob()
	default:
	}
	j.recordAndRequestDispatch()
	return j.queue.stream.DependsOn()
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

// planOrdinary saves the reply's report, and calls the scheduler's method for its verb.
func (o *ackOp) planOrdinary(now int64) jobs.Result {
	sched := o.consumer.scheduler
	o.timedOut = o.hasTimedOut(now)
	if o.awaitedBatches != nil && !o.timedOut {
		return o.waitForBatches(now)
	}
	o.saveReport()
	if o.unstarted {
		sched.RefundRate(o.seq, o.consumerSeq, now)
	}
	switch {
	case o.voidedByTimeout():
		return sched.Nak(o.seq, o.consumerSeq, jobs.Backoff, now)
	case o.unreadable != "":
		return o.planPutOff(now)
	case o.snooze:
		return o.planSnooze(now)
	}
	switch o.ack.Kind {
	case jsapi.AckNak:
		delay := jobs.Backoff
		if o.ack.HasDelay {
			delay = max(o.ack.Delay, time.Duration(0))
		}
		return sched.Nak(o.seq, o.consumerSeq, delay, now)
	case jsapi.AckTerm:
		return sched.Term(o.seq, o.consumerSeq, o.report.Error, now)
	case jsapi.AckProgress:
		return o.renewLease(now)
	default:
		return o.planAck(now)
	}
}

// renewLease extends the lease of a job that is still running.
func (o *ackOp) renewLease(now int64) jobs.Result {
	sched := o.consumer.scheduler
	extended := sched.Extend(o.seq, o.consumerSeq, o.ack.Delay, now)
	if !extended || o.timedOut {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	gone, cancelled := sched.Orphaned(o.seq)
	o.cancelled = cancelled || gone && o.consumer.queue.history.On() // with history, any removal counts
	return jobs.Result{Outcome: unchanged}
}

// planAck finishes the job. A job that has a failure job can no longer succeed, but its worker may still end its lease.
func (o *ackOp) planAck(now int64) jobs.Result {
	sched, links := o.consumer.scheduler, o.consumer.queue.failures.links
	if !sched.Running(o.seq) && links.FailureSeq(o.seq) != 0 {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	o.cancelled = links.Stopping(o.seq)
	return sched.Ack(o.seq, o.consumerSeq, now)
}

// voidedByTimeout reports whether the reply is a snooze, wait or term from an attempt that has timed out. Such a reply still
// shows that the handler has stopped, so it counts as a nak.
func (o *ackOp) voidedByTimeout() bool {
	return o.timedOut && (o.snooze || o.awaitedBatches != nil || o.ack.Kind == jsapi.AckTerm)
}

// Done implements plan.Op.
func (o *ackOp) Done(*plan.Planner) {
	q := o.consumer.queue
	mayHaveDeadLetter := !o.unconfirmed && o.result.Outcome == jobs.Unknown && o.statedOutcome == outcomeDone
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
