package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// passKey lets the failure job seq hold the key of the failed job m, if that had started. The key's next job is then parked,
// as if another consumer held the key.
func (f *failures) passKey(m, failureJob *record.Message, seq uint64) {
	q := f.queue
	failed, _ := q.rules.Read(m)
	if failed.Key == (jobs.Name{}) {
		return
	}
	// If the subject is the key, the failure job may wait behind the very jobs that it would hold up.
	if own, _ := q.rules.Read(failureJob); own.Key == failed.Key {
		return
	}
	j := q.consumerWithJob(m.Subject, &failed)
	wasDelivered := j != nil && j.scheduler.WasDelivered(m.Seq)
	if wasDelivered || q.hasSaved(m.Seq) {
		f.links.HoldKey(seq, failed.Key)
	}
}

// releaseKey is called for a job that has died or left the queue. If it held a key, the key's next job can start.
func (f *failures) releaseKey(seq uint64) {
	key, held := f.links.ReleaseKey(seq)
	if !held {
		return
	}
	for j := range f.queue.allConsumers {
		if !j.handle.Gone() && j.scheduler.Unpark(key, f.queue.now()) {
			j.recordAndRequestDispatch()
			return
		}
	}
}
