package jobqueue

import (
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/coalesce"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// repliesOp is a coalesced message with many replies of one worker. It plans an ackOp for each, and sends all their answers
// in one message.
type repliesOp struct {
	plan.OpBase
	consumer   *jobConsumer
	inbox      string
	worker     any // the name for jobs.Scheduler.SetWorker, or nil
	size       int // in Group.ackBytes
	entries    []replyEntry
	unanswered int // entries without an answer, plus one until AckMany has returned
}

// replyEntry is one reply of a repliesOp.
type replyEntry struct {
	ack              ackOp
	message          *repliesOp
	plannedByMessage bool // repliesOp.Plan is to plan it; otherwise it is answered already, or is an operation of its own
	answersFull      bool // the answers to earlier entries fill the message
	deferred         bool // the failure jobs of earlier entries fill the envelope, so the worker must repeat this reply
	answer           []byte
	answered         bool
	leaderOnly       bool // the answer may be sent only while this node leads; see answerLeaseLost
}

// replyOverhead is about the size of a replyEntry.
const replyOverhead = 512

// AckMany implements consumer.Jobs.
func (j *jobConsumer) AckMany(prefix string, header, body []byte, reply string) {
	g := j.queue.group
	count, _ := coalesce.Count(header)
	fields, err := coalesce.Parse(body, count, coalesce.ReplyFields)
	size := plan.EventOverhead + len(reply) + len(header) + len(body) + count*replyOverhead
	switch {
	case err != nil:
		j.rejectMany(reply, err.Error())
		return
	case g.ackBytes+size > maxAckBytes:
		j.queue.sender.Send(reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), nil)
		return
	}
	j.delivery.Used(g.Clock.Now())
	g.ackBytes += size
	o := &repliesOp{consumer: j, inbox: reply, size: size, entries: make([]replyEntry, count), unanswered: count + 1}
	if name, _ := jsapi.HeaderGet(header, jsapi.HdrJobWorker); len(name) > 0 {
		o.worker = cutWorkerName(string(name))
	}
	o.parseReplies(prefix, fields)
	j.queue.submitOp(o)
	for i := range o.entries {
		if e := &o.entries[i]; !e.plannedByMessage && !e.answered && e.ack.kind == replyWait {
			// Use the planner's lane of publishes, so that the wait follows the children that the worker has published.
			j.queue.stream.Submit(&e.ack)
		}
	}
	o.countAnswer()
}

func (j *jobConsumer) rejectMany(reply, cause string) {
	(&ackOp{consumer: j, inbox: reply}).rejectReply("-ERR " + cause)
}

// parseReplies fills in the entries, and answers those that are rejected.
func (o *repliesOp) parseReplies(prefix string, fields coalesce.Fields) {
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
		e.message = o
		e.ack = ackOp{
			consumer: o.consumer, seq: tok.StreamSeq, consumerSeq: tok.ConsumerSeq, deliveries: tok.Delivered,
			published: tok.Timestamp, inbox: o.inbox, entry: e,
		}
		rejection := e.ack.parse(o.consumer.queue, header, body)
		switch {
		case !ok || !hasAckPrefix(subject, prefix) || e.ack.kind == replyNext:
			e.ack.rejectReply(jsapi.ReplyErrUnknown)
		case o.consumer.handle.IsStale(&tok):
			e.ack.answerLeaseLost()
		case rejection != "":
			e.ack.rejectReply(rejection)
		default:
			e.plannedByMessage = e.ack.kind != replyWait
			o.consumer.queue.unplannedAcks++
		}
	}
}

// hasAckPrefix reports whether an ack subject consists of a prefix and the five numbers of a delivery.
func hasAckPrefix(subject, prefix string) bool {
	const numbers = 5
	rest, ok := strings.CutPrefix(subject, prefix)
	return ok && strings.HasPrefix(rest, ".") && strings.Count(rest, ".") == numbers
}

// Plan implements plan.Op. It plans the replies in order, and tells each whether the earlier ones have used up the space in
// the answer or in the envelope.
func (o *repliesOp) Plan(p *plan.Planner) (dependsOn uint64) {
	q := o.consumer.queue
	freeBytes := q.sender.MaxPayload()
	failureBytesBefore := q.failures.storedBytes
	for i := range o.entries {
		e := &o.entries[i]
		if o.worker != nil && !e.answered && o.consumer.canChange() {
			o.consumer.scheduler.SetWorker(e.ack.seq, e.ack.consumerSeq, o.worker)
		}
		if e.plannedByMessage {
			e.answersFull = freeBytes <= 0
			e.deferred = q.failures.storedBytes-failureBytesBefore >= plan.StepBytes
			dependsOn = max(dependsOn, e.ack.Plan(p))
			freeBytes -= len(e.ack.answer)
		}
	}
	return dependsOn
}

// Done implements plan.Op.
func (o *repliesOp) Done(p *plan.Planner) {
	for i := range o.entries {
		if e := &o.entries[i]; e.plannedByMessage {
			e.ack.Done(p)
		}
	}
}

// Fail implements plan.Op. It sends no answer, because the outcome is unknown. After a timeout, Done may still answer.
// Otherwise the worker repeats its replies.
func (o *repliesOp) Fail(bool) {}

// countAnswer counts one answer as known, and calls sendAnswers after the last.
func (o *repliesOp) countAnswer() {
	o.unanswered--
	if o.unanswered == 0 {
		o.sendAnswers()
	}
}

// sendAnswers sends all answers in one message. An answer that cannot be sent becomes AnswerAgain, which makes the worker
// repeat that reply.
func (o *repliesOp) sendAnswers() {
	q := o.consumer.queue
	q.group.ackBytes -= o.size
	send := q.sender.Send
	body := make([]byte, 0, len(o.entries)*coalesce.FieldOverhead)
	freeBytes := q.sender.MaxPayload() - len(o.entries)*(coalesce.FieldOverhead+len(coalesce.AnswerAgain)) - answerHeaderRoom
	for i := range o.entries {
		e := &o.entries[i]
		fits := i == 0 || len(e.answer) <= max(freeBytes, len(coalesce.AnswerAgain)) // the first must, to make progress
		switch {
		case e.leaderOnly && !q.group.holdsLeaderLease():
			e.answer = []byte(coalesce.AnswerAgain)
		case !fits:
			e.answer = []byte(coalesce.AnswerAgain)
		case e.leaderOnly:
			send = q.sender.SendFenced // see holdsLeaderLease
		}
		body = wire.AppendField(body, e.answer)
		freeBytes -= len(e.answer)
	}
	send(o.inbox, coalesce.AppendHeader(make([]byte, 0, answerHeaderRoom), len(o.entries)), body)
}

// answerHeaderRoom is enough bytes for the header block of the answers.
const answerHeaderRoom = 40

// setAnswer records the first answer to a reply.
func (e *replyEntry) setAnswer(body []byte) {
	if !e.answered {
		e.answer, e.answered = body, true
		e.message.countAnswer()
	}
}

// holdsLeaderLease reports whether this node is certain to lead now. It must precede every SendFenced, which checks
// nothing itself: it only sends its message now or never, instead of queueing it while the link is down.
func (g *Group) holdsLeaderLease() bool { return g.Term.Check() == nil }

// answerLeaseLost answers only while this node leads: a later leader may have made the delivery, and answers itself.
func (o *ackOp) answerLeaseLost() {
	switch q := o.consumer.queue; {
	case o.entry != nil:
		o.entry.leaderOnly = true
		o.entry.setAnswer([]byte(jsapi.ReplyErrLeaseLost))
	case o.inbox != "" && q.group.holdsLeaderLease():
		q.sender.SendFenced(o.inbox, nil, []byte(jsapi.ReplyErrLeaseLost))
	}
}

// askToRepeat makes the worker repeat a reply. A reply that is not coalesced gets no answer, and is repeated after a
// timeout.
func (o *ackOp) askToRepeat() {
	if o.entry != nil {
		o.entry.setAnswer([]byte(coalesce.AnswerAgain))
	}
}
