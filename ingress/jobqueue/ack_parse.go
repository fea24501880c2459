package jobqueue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// hdrBlocked marks the snooze of a job whose thread was blocked by another job. A timeout then does not count as a failure.
const hdrBlocked = "X-Holdfast-Blocked"

// hdrUnstarted marks the snooze of a job whose handler was never called. Its delivery does not count against the rate limit.
const hdrUnstarted = "X-Holdfast-Unstarted"

// hdrHeld marks the nak of a run that an upstream has turned away. It uses no attempt; see jobs.Scheduler.Hold.
const hdrHeld = "X-Holdfast-Held"

// hdrNoFailureJob marks the term of a job whose work must not be undone, because only its value could not be stored.
const hdrNoFailureJob = "X-Holdfast-No-Failure-Job"

// replyKind is what a worker asks the queue to do with its job.
type replyKind uint8

const (
	replyUnknown replyKind = iota // always rejected
	replyAck                      // finish the job
	replyNext                     // finish the job, and deliver the next one to the reply subject
	replyCancel                   // end the job as cancelled; see hdrOutcome
	replyReplace                  // end the job, because another job retries it; see hdrOutcome
	replyNak                      // fail the attempt
	replyTerm                     // fail the job for good
	replyRenew                    // extend the lease; also a request for a signal, and a workflow's verbs except +DONE
	replySnooze                   // delay the job without using an attempt
	replyPutOff                   // leave the job to another worker; see hdrUnreadable
	replyWait                     // suspend the job until some batches have ended
)

// isAck reports whether the reply removes its job from the queue without a dead letter.
func (k replyKind) isAck() bool {
	return k == replyAck || k == replyNext || k.statesOutcome()
}

// statesOutcome reports whether the reply is an ack with hdrOutcome.
func (k replyKind) statesOutcome() bool { return k == replyCancel || k == replyReplace }

// isFailure reports whether the reply is a nak or a term.
func (k replyKind) isFailure() bool { return k == replyNak || k == replyTerm }

// pausesJob reports whether the reply ends the lease, but not the attempt.
func (k replyKind) pausesJob() bool { return k == replySnooze || k == replyPutOff || k == replyWait }

// continuesAttempt reports whether the worker expects the attempt to continue, now or later.
func (k replyKind) continuesAttempt() bool { return k == replyRenew || k.pausesJob() }

// workerReply is the parsed content of a worker's reply: one kind, the arguments of that kind, and the parts that any kind
// may carry. It does not change after parse.
type workerReply struct {
	kind replyKind

	// The arguments of the kind.
	delay          time.Duration // nak, snooze and renewal: the argument of the scheduler's Nak, Snooze or Extend
	nextPull       []byte        // next: the pull request
	termReason     string        // term: the reason in the advisory
	held           bool          // nak: see hdrHeld
	noFailureJob   bool          // term: see hdrNoFailureJob
	blocked        bool          // snooze and put-off: see hdrBlocked
	unstarted      bool          // snooze and put-off: see hdrUnstarted
	unreadable     string        // put-off: see hdrUnreadable
	awaitedBatches []string      // wait

	// The parts that any kind may carry.
	worker  []byte         // the worker's name, if it has sent one
	report  history.Reply  // the job's progress, result or error
	steps   *steps.Reply   // nil without a checkpoint or a signal
	journal *journal.Reply // nil unless it is the reply of a workflow
	hold    holdRequest
	output  []byte // the encoded lines, or nil; package output parses them, because they never cause a rejection
}

// parse reads a reply to a job of q, and changes only r. Like all parse and check methods of a reply, it returns the answer
// if the reply must be rejected, and otherwise "".
func (r *workerReply) parse(q *Queue, header, body []byte) (rejection string) {
	body, rejection = r.parseJournal(q, body)
	if rejection != "" {
		return rejection
	}
	text, rejection := r.parseKind(q, header, body)
	if rejection != "" {
		return rejection
	}
	rejection = r.parseSteps(q, header, body)
	if rejection != "" {
		return rejection
	}
	rejection = r.parseReport(q, header, text)
	if rejection != "" {
		return rejection
	}
	if r.kind == replyUnknown {
		return jsapi.ReplyErrUnknown
	}
	if err := r.checkDurations(header, body); err != nil {
		return jsapi.ReplyErrBadDuration + ": " + err.Error()
	}
	r.worker, _ = jsapi.HeaderGet(header, jsapi.HdrJobWorker)
	r.output = q.outputs.headerOf(header)
	return r.parseHold(header)
}

// checkDurations rejects an ambiguous duration in a reply that is otherwise valid.
func (r *workerReply) checkDurations(header, body []byte) error {
	if r.kind == replyAck { // most replies
		return nil
	}
	_, hold, _ := bytes.Cut(jobs.HeaderValue(header, hdrHold), []byte(" "))
	_, arg, _ := bytes.Cut(body, []byte(" "))
	switch {
	case bytes.HasPrefix(body, []byte(jsapi.ReplySignal)):
		_, arg, _ = bytes.Cut(bytes.TrimSpace(arg), []byte(" "))
	case r.delay <= 0: // the argument is no duration
		arg = nil
	}
	retryAfter := jobs.HeaderValue(header, jsapi.HdrJobRetryAfter)
	return cmp.Or(duration.Check(string(arg)), duration.Check(string(retryAfter)), duration.Check(string(hold)))
}

// parseKind sets the kind and its arguments, from a body without its workflow part. It returns the text of the body: the
// result of an ack, or the error of a failure.
func (r *workerReply) parseKind(q *Queue, header, body []byte) (text []byte, rejection string) {
	if outcome := jobs.HeaderValue(header, hdrOutcome); len(outcome) > 0 {
		return r.parseOutcome(outcome, body)
	}
	switch ack := jsapi.ParseAck(body); ack.Kind {
	case jsapi.AckAck:
		r.kind = replyAck
	case jsapi.AckNext:
		r.kind, r.nextPull = replyNext, ack.Next
	case jsapi.AckTerm:
		r.kind, r.termReason = replyTerm, ack.Reason
		r.noFailureJob = string(jobs.HeaderValue(header, hdrNoFailureJob)) == "true"
		return []byte(ack.Reason), ""
	case jsapi.AckNak:
		r.held = string(jobs.HeaderValue(header, hdrHeld)) == "true"
		return r.parseNak(&ack, header, bytes.TrimSpace(body[len(jsapi.ReplyNak):]))
	default:
		return r.parseJobVerb(q, header, body)
	}
	return nil, ""
}

// parseJobVerb reads the verbs that JetStream does not have, and those to which a job queue adds an argument.
func (r *workerReply) parseJobVerb(q *Queue, header, body []byte) (result []byte, rejection string) {
	if arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplyAck+" ")); ok {
		r.kind = replyAck
		return arg, ""
	}
	if arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplyProgress)); ok {
		return nil, r.parseRenewal(arg)
	}
	if arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplySnooze)); ok {
		return nil, r.parseSnooze(q, header, arg)
	}
	if arg, ok := bytes.CutPrefix(body, []byte(jsapi.ReplyWait)); ok {
		return nil, r.parseWait(q, arg)
	}
	if bytes.HasPrefix(body, []byte(jsapi.ReplySignal)) { // parseSteps reads its arguments
		r.kind = replyRenew
	}
	return nil, ""
}

func (r *workerReply) parseRenewal(arg []byte) (rejection string) {
	extension, valid := jobs.ParseExtension(arg)
	if !valid {
		return jsapi.ReplyErrBadDuration
	}
	r.kind, r.delay = replyRenew, extension
	return ""
}

func (r *workerReply) parseSnooze(q *Queue, header, arg []byte) (rejection string) {
	delay, valid := jobs.ParseDelay(string(bytes.TrimSpace(arg)))
	if !valid {
		return jsapi.ReplyErrBadDuration
	}
	r.kind, r.delay = replySnooze, delay
	r.blocked = string(jobs.HeaderValue(header, hdrBlocked)) == "true"
	r.unstarted = string(jobs.HeaderValue(header, hdrUnstarted)) == "true"
	r.unreadable = q.parseUnreadable(header)
	if r.unreadable != "" {
		r.kind = replyPutOff
	}
	return ""
}

func (r *workerReply) parseWait(q *Queue, arg []byte) (rejection string) {
	isOtherVerb := len(arg) > 0 && arg[0] != ' '
	switch {
	case isOtherVerb:
		return jsapi.ReplyErrUnknown
	case !q.history.On():
		return jsapi.ReplyErrNoHistory
	}
	r.awaitedBatches = jobs.SplitBatches(bytes.TrimSpace(arg), jsapi.MaxJobAfter)
	if r.awaitedBatches == nil {
		return jsapi.ReplyErrBadBatch
	}
	r.kind = replyWait
	return ""
}

// parseNak reads the delay of a nak from its header or its argument. It returns the argument if that is an error's text.
func (r *workerReply) parseNak(ack *jsapi.Ack, header, arg []byte) (text []byte, rejection string) {
	r.kind = replyNak
	delay, hasDelay, isText := parseNakArgument(ack, arg)
	if after := jobs.HeaderValue(header, jsapi.HdrJobRetryAfter); after != nil {
		delay, hasDelay = jobs.ParseDelay(string(after))
		if !hasDelay {
			return nil, jsapi.ReplyErrBadDuration
		}
	}
	r.delay = jobs.Backoff
	if hasDelay {
		r.delay = max(delay, 0)
	}
	if !isText {
		return nil, ""
	}
	return arg, ""
}

// parseNakArgument reports whether the argument of a nak gives a delay, and whether it is the text of an error. JetStream's
// parser, which has produced ack, takes any JSON object for a delay, of zero if it names none.
func parseNakArgument(ack *jsapi.Ack, arg []byte) (delay time.Duration, hasDelay, isText bool) {
	if !ack.HasDelay {
		delay, hasDelay = parseNakDelay(arg)
		return delay, hasDelay, !hasDelay
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(arg, &fields) != nil {
		return ack.Delay, true, false
	}
	for key, value := range fields {
		if strings.EqualFold(key, "delay") && string(value) != "null" {
			return ack.Delay, true, len(fields) > 1
		}
	}
	return 0, false, true
}

// parseNakDelay reads the delays that JetStream's parser does not know. A number alone is the text of an error, such as an
// HTTP status.
func parseNakDelay(arg []byte) (time.Duration, bool) {
	if len(bytes.Trim(arg, "+-.0123456789 ")) == 0 {
		return 0, false
	}
	delay, err := jsapi.ParseDuration(string(arg))
	return delay, err == nil
}

// parseReport reads the job's progress, and takes the text of the body as its result or error.
func (r *workerReply) parseReport(q *Queue, header, text []byte) (rejection string) {
	switch r.kind {
	case replyNak, replyTerm:
		r.report, rejection = q.history.ParseFailure(header, text)
	case replyCancel, replyReplace:
		r.report, rejection = q.history.ParseReply(header, nil)
		r.report.Error = jobs.CutText(strings.ToValidUTF8(string(text), "\uFFFD"), jsapi.MaxJobErrorBytes)
	default:
		r.report, rejection = q.history.ParseReply(header, text)
	}
	if r.journal != nil && r.journal.Verb == journal.VerbDone { // it may be larger than the result of an ack
		r.report.Result = r.journal.Result
	}
	return rejection
}
