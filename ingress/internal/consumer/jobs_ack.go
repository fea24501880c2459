package consumer

import (
	"bytes"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/ingress/internal/history"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// maxAckBytes bounds the acks of jobs that wait for their commit in one group. They do not share the budget of
// publishes, which a flood can use up.
const maxAckBytes = 64 << 20

// ack handles a message to the ack subject of a job.
func (j *jobConsumer) ack(tok *jsapi.AckReply, header, body []byte, reply string) {
	c, e := j.c, j.q.st.e
	c.m.Used(e.Clock.Now())
	o := &ackOp{j: j, seq: tok.StreamSeq, consumerSeq: tok.ConsumerSeq, ack: jsapi.ParseAck(body), reply: reply}
	o.deliveries, o.published = tok.Delivered, tok.Timestamp
	if rejection := o.parse(header, body); rejection != "" {
		o.reject(rejection)
		return
	}
	o.size = leader.EventOverhead + len(reply) + len(header) + len(body)
	switch {
	case e.ackBytes+o.size > maxAckBytes:
		if reply != "" {
			c.st.out.Send(reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), nil)
		}
		return
	case o.ack.Kind == jsapi.AckNext: // the reply subject receives the next job
		o.reply = ""
		q, err := jsapi.ParseNextRequest(o.ack.Next)
		c.after(e, c.m.Pull(e.actions[:0], &q, err, reply, e.Clock.Now()))
	}
	e.ackBytes += o.size
	if j.q.unplanned++; o.wait != nil {
		c.st.Submit(o) // behind the children that the worker has published
		return
	}
	j.q.submit(o)
}

// parse reads what a job queue accepts beyond JetStream's replies. It returns the answer to a reply that it rejects.
func (o *ackOp) parse(header, body []byte) (rejection string) {
	valid := true
	if arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplyProgress)); ok {
		o.ack.Kind = jsapi.AckProgress
		o.ack.Delay, valid = jobs.ParseExtension(arg)
	} else if arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplySnooze)); ok && o.j.q.controllable() {
		o.snooze = true
		o.ack.Delay, valid = jobs.ParseDelay(string(bytes.TrimSpace(arg)))
	}
	if rejection = o.parseWait(body); rejection != "" {
		return rejection
	}
	if !valid {
		return jsapi.ReplyErrBadDuration
	}
	if o.ack.Kind == jsapi.AckNak && !o.ack.HasDelay && len(body) > len("-NAK") { // JetStream's parser knows no days
		delay, err := jsapi.ParseDuration(string(bytes.TrimSpace(body[len("-NAK"):])))
		o.ack.Delay, o.ack.HasDelay = delay, err == nil
	}
	o.worker, _ = jsapi.HeaderGet(header, jsapi.HdrJobWorker)
	o.notes, rejection = o.j.q.history.ParseReply(&o.ack, header, body)
	if rejection == "" && o.ack.Kind == jsapi.AckUnknown && !o.snooze && o.wait == nil {
		return jsapi.ReplyErrUnknown
	}
	return rejection
}

// reject answers a reply that has no effect. It logs the first one of a consumer that cannot be answered.
func (o *ackOp) reject(answer string) {
	if j, st := o.j, o.j.q.st; o.reply == "" && !j.warnedOfReply {
		j.warnedOfReply = true
		st.e.Log.Warn("rejected the reply of a worker that awaits no answer; its job will run again",
			zap.String("account", st.Row.Account), zap.String("stream", st.Row.Name),
			zap.String("consumer", j.c.cfg.Name), zap.String("answer", answer))
	}
	o.answer([]byte(answer))
}

// ackOp is a worker's reply to a delivery. It is answered, and its advisories are sent, once it is applied.
type ackOp struct {
	plan.OpBase
	j                *jobConsumer
	seq, consumerSeq uint64
	deliveries       uint64
	published        int64
	ack              jsapi.Ack // the Delay of AckProgress is the argument of jobs.Scheduler.Extend
	snooze           bool      // ack has no Kind, and its Delay is that of the snooze
	wait             []string  // the batches of a reply that suspends the job; ack then has no Kind
	worker           []byte
	notes            history.Reply
	reply            string
	size             int // in Scheduler.ackBytes
	planned          bool
	// What Plan decided.
	result    jobs.Result
	silent    bool
	badBatch  bool
	timedOut  bool         // the attempt had exceeded its timeout
	cancelled bool         // it extends the lease of a job that its worker should stop
	attempt   jobs.Attempt // before the reply took effect; empty unless a record or a request needs it
}

// Plan implements plan.Op.
func (o *ackOp) Plan(p *plan.Planner) uint64 {
	j, s := o.j, o.j.q.s
	if !o.planned {
		o.planned = true
		j.q.unplanned--
	}
	if o.result, o.silent = (jobs.Result{}), !j.live(); o.silent {
		return j.q.st.DependsOn()
	}
	if len(o.worker) > 0 {
		j.sched.SetWorker(o.seq, o.consumerSeq, cutWorkerName(string(o.worker)))
	}
	switch o.result = o.apply(p.Now()); o.result.Outcome {
	case jobs.Finished:
		j.q.end(o.seq, o.ending())
	case jobs.Died:
		if (o.ack.Kind == jsapi.AckNak || o.timedOut) && o.notes.Error != "" {
			j.sched.Explain(o.seq, o.notes.Error)
		}
		j.q.withDead[j] = struct{}{}
		j.q.control.Changed(o.seq)
	case jobs.Unknown: // a reply would confirm an ack that had no effect
		o.silent = o.seq > s.State().LastSeq || s.Planned(o.seq) != nil
	default:
	}
	j.changed()
	return j.q.st.DependsOn()
}

func (o *ackOp) apply(now int64) jobs.Result {
	sched := o.j.sched
	if o.timedOut = sched.TimedOut(o.seq, o.consumerSeq, now); o.wait != nil && !o.timedOut {
		return o.suspend(now)
	}
	switch o.takeNotes(); {
	case o.tooLate():
		return sched.Nak(o.seq, o.consumerSeq, jobs.Backoff, now)
	case o.snooze:
		return sched.Snooze(o.seq, o.consumerSeq, o.ack.Delay, now)
	}
	switch o.ack.Kind {
	case jsapi.AckNak:
		delay := jobs.Backoff
		if o.ack.HasDelay {
			delay = max(o.ack.Delay, time.Duration(0))
		}
		return sched.Nak(o.seq, o.consumerSeq, delay, now)
	case jsapi.AckTerm:
		return sched.Term(o.seq, o.consumerSeq, o.notes.Error, now)
	case jsapi.AckProgress:
		if sched.Extend(o.seq, o.consumerSeq, o.ack.Delay, now) && !o.timedOut {
			gone, cancelled := sched.Orphaned(o.seq)
			o.cancelled = cancelled || gone && o.j.q.history.On()
			return jobs.Result{Outcome: jobs.Retrying} // the job stays, and nothing else follows from it
		}
		return jobs.Result{Outcome: jobs.LeaseLost}
	default:
		return sched.Ack(o.seq, o.consumerSeq, now)
	}
}

// tooLate reports whether the reply asks for something that an attempt which has timed out cannot have. It still shows
// that the job has stopped.
func (o *ackOp) tooLate() bool {
	return o.timedOut && (o.snooze || o.wait != nil || o.ack.Kind == jsapi.AckTerm)
}

// Done implements plan.Op.
func (o *ackOp) Done(*plan.Planner) {
	st := o.j.q.st
	if !o.silent && o.result.Outcome == jobs.Unknown {
		o.recall()
		return
	}
	st.e.ackBytes -= o.size
	if o.result.Late {
		o.j.noteLateAck()
	}
	switch {
	case o.silent:
	case o.result.Outcome == jobs.LeaseLost:
		if o.reply != "" && st.e.Term.Check() == nil { // a later leader may have made the delivery, and replies itself
			st.out.SendFenced(o.reply, nil, []byte(jsapi.ReplyErrLeaseLost))
		}
	case o.tooLate():
		o.answer([]byte(jsapi.ReplyErrLeaseLost))
		o.advise()
	case o.badBatch:
		o.reject(jsapi.ReplyErrBadBatch)
	case o.cancelled:
		o.answer([]byte(jsapi.ReplyErrCancelled))
	default:
		o.answer(nil)
		o.advise()
	}
	if o.result.Outcome == jobs.Died {
		st.notifyDead()
	}
}

// recall completes the ack of a job that has left the queue, and may be a dead letter.
func (o *ackOp) recall() {
	st := o.j.q.st
	ack := jsapi.AckReply{StreamSeq: o.seq, Delivered: o.deliveries, Timestamp: o.published}
	st.Recall(&ack, o.finishRecord, func(outcome jobs.Outcome) {
		st.e.ackBytes -= o.size
		switch outcome {
		case jobs.LeaseLost:
			o.answer([]byte(jsapi.ReplyErrLeaseLost))
		case jobs.Finished:
			o.j.noteLateAck()
			o.answer(nil)
		default:
			o.answer(nil)
		}
	})
}

// Fail implements plan.Op. The outcome is unknown, so the worker gets no reply and asks again.
func (o *ackOp) Fail(bool) {}

func (o *ackOp) answer(body []byte) {
	if o.reply != "" {
		o.j.q.st.out.Send(o.reply, nil, body)
	}
}

func (o *ackOp) advise() {
	r := &o.result
	if r.Outcome == jobs.Unknown || r.Outcome == jobs.Gone {
		return
	}
	advise := func(kind deliver.ActionKind) {
		o.j.c.advise(&deliver.Action{
			Kind: kind, Seq: o.seq, ConsumerSeq: o.consumerSeq, Delivered: r.Deliveries,
			Reason: o.ack.Reason, Elapsed: int64(r.Elapsed),
		})
	}
	kind := o.ack.Kind
	if o.tooLate() {
		kind = jsapi.AckNak
	}
	switch kind {
	case jsapi.AckNak:
		if advise(deliver.ActNaked); r.Outcome == jobs.Died {
			advise(deliver.ActMaxDeliver)
		}
	case jsapi.AckTerm:
		advise(deliver.ActTerminated)
	case jsapi.AckAck, jsapi.AckNext:
		if o.j.sample() {
			advise(deliver.ActSampled)
		}
	default:
	}
}

// sample picks sample_freq of every hundred acks.
func (j *jobConsumer) sample() bool {
	j.sampled += j.c.m.Config().SampleFreq
	picked := j.sampled >= 100
	j.sampled %= 100
	return picked
}
