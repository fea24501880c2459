package jobqueue

import (
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A framework with its own retries, such as Celery, publishes a job for each try of a task. These jobs share an alias: an ID
// that always names the latest of them. The ack of a failed try reports that its job was replaced.

// hdrOutcome makes an ack end its job as cancelled. The ack's text is then an error. Release 0.4.0 ignores the header.
const hdrOutcome = "X-Holdfast-Outcome"

// ackOutcome is the value of hdrOutcome.
type ackOutcome uint8

const (
	outcomeDone ackOutcome = iota
	outcomeCancelled
	outcomeReplaced
)

// parseReport reads the progress, result or error in a reply, and its hdrOutcome.
func (o *ackOp) parseReport(header, body []byte) (rejection string) {
	q := o.consumer.queue
	switch string(jobs.HeaderValue(header, hdrOutcome)) {
	case "":
		o.report, rejection = q.history.ParseReply(&o.ack, header, body)
		return rejection
	case string(jsapi.JobCancelled):
		o.statedOutcome = outcomeCancelled
	case jsapi.JobReasonReplaced:
		o.statedOutcome = outcomeReplaced
	}
	verb, text, _ := strings.Cut(string(body), " ")
	if o.statedOutcome == outcomeDone || verb != jsapi.ReplyAck {
		return jsapi.ReplyErrUnknown
	}
	o.ack.Kind = jsapi.AckAck
	o.report, rejection = q.history.ParseReply(&o.ack, header, body[:len(verb)])
	o.report.Error = jobs.CutText(strings.ToValidUTF8(text, "\uFFFD"), jsapi.MaxJobErrorBytes)
	return rejection
}

// passOnAlias is called when a job with an alias has ended. If a later job has taken the alias, it clears job.ID, so that
// the history record does not take the alias back. The later job also inherits the errors of a failed try.
func (q *Queue) passOnAlias(job *jobs.Job, why *endCause) {
	if !q.history.On() {
		return
	}
	latest := q.history.SeqOfID(job.ID)
	if latest <= job.Seq {
		return
	}
	job.ID = (jobs.Name{})
	if why.retried && q.plannedMessage(latest) != nil {
		q.history.InheritErrors(latest, job.Seq)
	}
}
