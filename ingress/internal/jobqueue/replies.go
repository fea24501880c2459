package jobqueue

import (
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/coalesce"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// repliesOp is a coalesced message with many replies of one worker. It plans an ackOp for each, and sends all their answers
// in one message.
type repliesOp struct {
	plan.OpBase
	j       *jobConsumer
	reply   string
	worker  any // the name for jobs.Scheduler.SetWorker, or nil
	size    int // in Group.ackBytes
	entries []replyEntry
	open    int // entries without an answer, plus one until AckMany has returned
}

// replyEntry is one reply of a repliesOp.
type replyEntry struct {
	ack      ackOp
	of       *repliesOp
	planned  bool // repliesOp.Plan plans it; otherwise it is answered already, or is an operation of its own
	noRoom   bool // the answers to earlier entries fill the message
	deferred bool // the failure jobs of earlier entries fill the envelope, so the worker must repeat this reply
	answer   []byte
	answered bool
	fenced   bool // the answer may be sent only while this node leads; see answerLeaseLost
}

// replyOverhead is about the size of a replyEntry.
const replyOverhead = 512

// AckMany implements consumer.Jobs.
func (j *jobConsumer) AckMany(prefix string, header, body []byte, reply string) {
	g := j.q.g
	count, _ := coalesce.Count(header)
	fields, err := coalesce.Parse(body, count, coalesce.ReplyFields)
	size := leader.EventOverhead + len(reply) + len(header) + len(body) + count*replyOverhead
	switch {
	case !g.hasLevel(feature.Coalescing):
		j.rejectMany(reply, g.Features.Require(feature.Coalescing, coalesce.Header).Description)
		return
	case err != nil:
		j.rejectMany(reply, err.Error())
		return
	case g.ackBytes+size > maxAckBytes:
		j.q.out.Send(reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), nil)
		return
	}
	j.m.Used(g.Clock.Now())
	g.ackBytes += size
	o := &repliesOp{j: j, reply: reply, size: size, entries: make([]replyEntry, count), open: count + 1}
	if name, _ := jsapi.HeaderGet(header, jsapi.HdrJobWorker); len(name) > 0 {
		o.worker = cutWorkerName(string(name))
	}
	o.read(prefix, fields)
	j.q.submit(o)
	for i := range o.entries {
		if e := &o.entries[i]; !e.planned && !e.answered && e.ack.wait != nil {
			j.q.st.Submit(&e.ack) // in the lane of publishes, so that it follows the children that the worker has published
		}
	}
	o.countAnswer()
}

func (j *jobConsumer) rejectMany(reply, cause string) {
	(&ackOp{j: j, reply: reply}).reject("-ERR " + cause)
}

// parseReplies fills in the entries, and answers those that are rejected.
func (o *repliesOp) read(prefix string, fields coalesce.Fields) {
	const typicalNumbers = 48
	var subjects strings.Builder // converts them to strings with one allocation
	subjects.Grow(len(o.entries) * (len(prefix) + typicalNumbers))
	for i := range o.entries {
		start := subjects.Len()
		_, _ = subjects.Write(fields.Next()) // it cannot fail
		subject := subjects.String()[start:]
		header := coalesce.AppendBlock(nil, fields.Next())
		body := fields.Next()
		tok, ok := jsapi.ParseAckReply(subject)
		e := &o.entries[i]
		e.of = o
		e.ack = ackOp{
			j: o.j, seq: tok.StreamSeq, consumerSeq: tok.ConsumerSeq, deliveries: tok.Delivered, published: tok.Timestamp,
			ack: jsapi.ParseAck(body), reply: o.reply, entry: e,
		}
		if !ok || !hasAckPrefix(subject, prefix) || e.ack.ack.Kind == jsapi.AckNext {
			e.ack.reject(jsapi.ReplyErrUnknown)
		} else if o.j.c.IsStale(&tok) {
			e.ack.answerLeaseLost()
		} else if rejection := e.ack.parse(header, body); rejection != "" {
			e.ack.reject(rejection)
		} else {
			e.planned = e.ack.wait == nil
			o.j.q.unplanned++
		}
	}
}

// hasAckPrefix reports whether an ack subject consists of a prefix and the five numbers of a delivery.
func hasAckPrefix(subject, prefix string) bool {
	const numbers = 5
	rest, ok := strings.CutPrefix(subject, prefix)
	return ok && strings.HasPrefix(rest, ".") && strings.Count(rest, ".") == numbers
}

// Plan implements plan.Op.
func (o *repliesOp) Plan(p *plan.Planner) (dependsOn uint64) {
	q := o.j.q
	room := q.out.MaxPayload()
	written := q.failures.written
	for i := range o.entries {
		e := &o.entries[i]
		if o.worker != nil && !e.answered && o.j.live() {
			o.j.sched.SetWorker(e.ack.seq, e.ack.consumerSeq, o.worker)
		}
		if e.planned {
			e.noRoom = room <= 0
			e.deferred = q.failures.written-written >= plan.StepBytes
			dependsOn = max(dependsOn, e.ack.Plan(p))
			room -= len(e.ack.signal)
		}
	}
	return dependsOn
}

// Done implements plan.Op.
func (o *repliesOp) Done(p *plan.Planner) {
	for i := range o.entries {
		if e := &o.entries[i]; e.planned {
			e.ack.Done(p)
		}
	}
}

// Fail implements plan.Op. The outcome is unknown, so the worker gets no answer and sends the replies again.
func (o *repliesOp) Fail(bool) {}

// countAnswer sends the answers once the last one is known.
func (o *repliesOp) countAnswer() {
	o.open--
	if o.open > 0 {
		return
	}
	q := o.j.q
	q.g.ackBytes -= o.size
	// An answer that does not fit becomes AnswerAgain. The first one is always sent, so the worker makes progress.
	send := q.out.Send
	body := make([]byte, 0, len(o.entries)*coalesce.FieldOverhead)
	room := q.out.MaxPayload() - len(o.entries)*(coalesce.FieldOverhead+len(coalesce.AnswerAgain)) - answerHeaderRoom
	for i := range o.entries {
		e := &o.entries[i]
		switch {
		case e.fenced && q.g.Term.Check() != nil, len(e.answer) > max(room, len(coalesce.AnswerAgain)) && i > 0:
			e.answer = []byte(coalesce.AnswerAgain)
		case e.fenced:
			send = q.out.SendFenced
		}
		body = coalesce.AppendField(body, e.answer)
		room -= len(e.answer)
	}
	send(o.reply, coalesce.AppendHeader(make([]byte, 0, answerHeaderRoom), len(o.entries)), body)
}

// answerHeaderRoom is enough bytes for the header block of the answers.
const answerHeaderRoom = 40

// setAnswer records the first answer to a reply.
func (e *replyEntry) setAnswer(body []byte) {
	if !e.answered {
		e.answer, e.answered = body, true
		e.of.countAnswer()
	}
}

// answerLeaseLost answers only while this node leads: a later leader may have made the delivery, and answers itself.
func (o *ackOp) answerLeaseLost() {
	switch q := o.j.q; {
	case o.entry != nil:
		o.entry.fenced = true
		o.entry.setAnswer([]byte(jsapi.ReplyErrLeaseLost))
	case o.reply != "" && q.g.Term.Check() == nil:
		q.out.SendFenced(o.reply, nil, []byte(jsapi.ReplyErrLeaseLost))
	}
}

// answerUnknown makes the worker repeat a reply. A reply that is not coalesced gets no answer, and is repeated after a
// timeout.
func (o *ackOp) answerUnknown() {
	if o.entry != nil {
		o.entry.setAnswer([]byte(coalesce.AnswerAgain))
	}
}
