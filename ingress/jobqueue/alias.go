package jobqueue

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A framework with its own retries, such as Celery, publishes a job for each try of a task. These jobs share an alias: an ID
// that always names the latest of them. The ack of a failed try reports that its job was replaced.

// hdrOutcome makes an ack end its job as cancelled. The ack's text is then an error.
const hdrOutcome = "X-Holdfast-Outcome"

// parseOutcome reads an ack with hdrOutcome, and returns the text of its error.
func (r *workerReply) parseOutcome(outcome, body []byte) (text []byte, rejection string) {
	verb, text, _ := bytes.Cut(body, []byte(" "))
	switch {
	case string(verb) != jsapi.ReplyAck:
		return nil, jsapi.ReplyErrUnknown
	case string(outcome) == string(jsapi.JobCancelled):
		r.kind = replyCancel
	case string(outcome) == jsapi.JobReasonReplaced:
		r.kind = replyReplace
	default:
		return nil, jsapi.ReplyErrUnknown
	}
	return text, ""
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
