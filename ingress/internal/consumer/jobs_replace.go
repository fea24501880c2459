package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// replacer implements publish.Replacer.
type replacer struct{ q *queue }

func (r replacer) Running(subject string, seq uint64) bool {
	j := r.q.consumerOf(subject)
	return j != nil && j.sched.Running(seq)
}

func (r replacer) Replace(seq uint64) { r.q.endReplaced(seq, jobs.Attempt{}) }

func (q *queue) endReplaced(seq uint64, attempt jobs.Attempt) {
	q.end(seq, ending{state: jsapi.JobCancelled, reason: jsapi.JobReasonReplaced, attempt: attempt})
}

// replaceRunning precedes the claim of a unique name by a job that replaces its holder. If there still is one, it runs.
func (j *jobConsumer) replaceRunning(name jobs.Name) {
	if holder, ok := j.q.unique.Holder(name); ok && j.q.st.e.Features.Require(leader.JobSafetyLevel, "") == nil {
		j.sched.Replace(holder)
	}
}

// removeReplaced removes the jobs that were replaced during an attempt which has now failed.
func (j *jobConsumer) removeReplaced() {
	for seq, attempt := range j.sched.Replaced() {
		j.q.endReplaced(seq, attempt)
	}
}
