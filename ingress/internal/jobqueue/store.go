package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Stored implements plan.Indexer.
func (q *Queue) Stored(m *record.Message) {
	job, ok := q.rules.Read(m)
	if !ok {
		if q.controllable() {
			q.schedules().Put(m.Seq, jobs.Firings{})
		}
		return
	}
	j := q.consumerOf(m.Subject)
	if j != nil && job.Replaces {
		j.replaceRunning(job.Unique)
	}
	q.unique.Claim(job.Unique, job.Seq)
	q.unique.Claim(job.ID, job.Seq)
	if j != nil {
		j.sched.Add(&job, q.g.Clock.Now())
	}
	q.workflows.stored(m, &job, j)
	if j != nil {
		j.changed()
	}
}

// Purged implements plan.Indexer.
func (q *Queue) Purged() {
	q.unique.Purge()
	q.history.Purge()
	q.steps.Purge()
	q.schedules().Purge()
	q.workflows.batches.Purge()
	q.workflows.changed()
	q.control.Purged()
	for j := range q.allConsumers {
		if !j.c.Gone() {
			j.sched.Purge(q.s.State().LastSeq + 1)
			j.changed()
		}
	}
}

// Seal implements plan.Indexer.
func (q *Queue) Seal() {
	for _, j := range q.unflushed {
		if j.unflushed {
			j.unflushed = false
			j.sched.Flush()
			j.check()
			j.UpdateTimer()
		}
	}
	clear(q.unflushed)
	q.unflushed = q.unflushed[:0]
}

// replacer implements publish.Replacer.
type replacer struct{ q *Queue }

func (r replacer) Running(subject string, seq uint64) bool {
	j := r.q.consumerOf(subject)
	return j != nil && j.sched.Running(seq)
}

func (r replacer) Replace(seq uint64) { r.q.endReplaced(seq, jobs.Attempt{}) }

func (q *Queue) endReplaced(seq uint64, attempt jobs.Attempt) {
	q.end(seq, cause{state: jsapi.JobCancelled, reason: jsapi.JobReasonReplaced, attempt: attempt})
}

// replaceRunning precedes the claim of a unique name by a job that replaces its holder. If there still is one, it runs.
func (j *jobConsumer) replaceRunning(name jobs.Name) {
	if holder, ok := j.q.unique.Holder(name); ok && j.q.g.hasLevel(leader.JobSafetyLevel) {
		j.sched.Replace(holder)
	}
}

// removeReplaced removes the jobs that were replaced during an attempt which has now failed.
func (j *jobConsumer) removeReplaced() {
	for seq, attempt := range j.sched.Replaced() {
		j.q.endReplaced(seq, attempt)
	}
}
