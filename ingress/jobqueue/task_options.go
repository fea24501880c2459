package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A job gets the declared options of its task that it lacks. The priority decides its place in the index, so it is added to
// the stored message. The limits are added to the job's entry when it starts, because its first worker may declare them
// after it was stored.

// levelLimitsAtStart is the feature level from which every leader adds the limits when a job starts.
const levelLimitsAtStart = 17

// declareOptions implements consumer.Set.DeclareOptions.
func (q *Queue) declareOptions(changes declare.TaskOptions) *jsapi.Error {
	if changes == nil {
		return nil
	}
	if err := q.options.Declare(changes); err != nil {
		return jsapi.WithText(jsapi.CodeBadRequest, err.Error())
	}
	q.ids.Begin(q.lastStarted()) // the workers that declare options also read default IDs
	return nil
}

// lastStarted returns the highest sequence that any consumer has delivered.
func (q *Queue) lastStarted() (seq uint64) {
	for j := range q.allConsumers {
		seq = max(seq, j.scheduler.Info().DeliveredStream)
	}
	return seq
}

func (h *publishHook) FillOptions(subject string, header []byte) []byte {
	q := h.queue
	header = q.options.FillPriority(subject, header)
	declared := q.options.Limits(subject)
	if declared == (jobs.Limits{}) || q.stream.Group.Features.Current() >= levelLimitsAtStart {
		return header
	}
	job, _ := q.rules.Read(&record.Message{Subject: subject, Header: header})
	return declared.AddTo(header, job.Limits)
}

// declaredLimits returns the limits of the task that runs a job. A failure job has the subject of the failed job if no
// failure task was declared at the time.
func (q *Queue) declaredLimits(m *record.Message) jobs.Limits {
	if failed := q.failures.links.RecordOf(m); failed != nil {
		return q.failures.tasks.Limits(failed.Task)
	}
	return q.options.Limits(m.Subject)
}

// withLimits returns the message of a job with the limits under which it runs, from which its worker reads them.
func withLimits(m *record.Message, job *jobs.Job, limits jobs.Limits) *record.Message {
	if limits == job.Limits {
		return m
	}
	delivered := *m
	delivered.Header = limits.AddTo(jobs.Readable(m), job.Limits)
	return &delivered
}
