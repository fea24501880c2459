package jobqueue

import (
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// After the cluster's clock has jumped ahead, delays and waits seem to be over too early. The timeline (package
// storage/timeline) records such jumps. A job is corrected when it is next stored, dispatched or changed by a request.

// postponeIfEarly delays a job that a correction of the clock has made due too early, and reports whether it did.
func (j *jobConsumer) postponeIfEarly(m *record.Message) bool {
	q := j.queue
	// A suspended workflow runs instead: it computes its deadlines again from the corrected times of its journal.
	if !q.group.Clock.Timeline().Affects(m.Time) || q.journals.Due(m.Seq) != 0 {
		return false
	}
	job, _ := q.rules.Read(m)
	from, to, moved := j.scheduler.Postpone(&job, q.now())
	if moved {
		q.steps.Reschedule(m.Seq, to, from-1) // only a wait that was to end at from, or later
	}
	return moved
}

// postponeIfEarly calls jobConsumer.postponeIfEarly on the consumer that has the job.
func (q *Queue) postponeIfEarly(m *record.Message) bool {
	if !q.group.Clock.Timeline().Affects(m.Time) {
		return false
	}
	job, _ := q.rules.Read(m)
	j := q.consumerWithJob(m.Subject, &job)
	postponed := j != nil && j.postponeIfEarly(m)
	if postponed {
		j.recordAndRequestDispatch()
	}
	return postponed
}

// untrustedWait is the pause between two attempts to forget batches while nothing may expire by age.
const untrustedWait = time.Second

// batchAgeFrom implements batches.Env.AgeFrom. It corrects the time since which a batch is idle for jumps of the clock.
// While nothing may expire by age, it keeps every batch at least untrustedWait away from its expiry.
func (q *Queue) batchAgeFrom(idleSince int64) int64 {
	from := q.group.Clock.Timeline().Shift(idleSince)
	if !q.group.AgesTrusted() {
		from = max(from, q.now()-int64(q.batches.set.Keep-untrustedWait))
	}
	return from
}
