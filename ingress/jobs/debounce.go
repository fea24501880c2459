package jobs

import (
	"encoding/binary"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Debounces enforces the maximum delay of a job that is replaced repeatedly. Each replacement restarts the delay, so a row
// per job records when its series of replacements began. The first job of a series has no row. The methods read and write
// nothing for a job without Job.Latest.
type Debounces struct{ Rows Rows }

func debounceKey(seq uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowkind.Debounce}, seq)
}

// Began returns the time of the first publish in a job's series.
func (d Debounces) Began(job *Job) int64 {
	if job.Latest != 0 {
		if value, ok := d.Rows.Get(debounceKey(job.Seq)); ok {
			began, _ := binary.Uvarint(value)
			return int64(began)
		}
	}
	return job.Time
}

// Continue records that a job has just replaced another job, whose series began at the given time.
func (d Debounces) Continue(job *Job, began int64) {
	if job.Latest != 0 {
		d.Rows.Put(debounceKey(job.Seq), binary.AppendUvarint(nil, uint64(began)))
	}
}

// Due returns when a job may run. That is before Job.Due if its series reaches the maximum delay first.
func (d Debounces) Due(job *Job) int64 {
	if job.Latest == 0 {
		return job.Due
	}
	return min(job.Due, job.Latest-(job.Time-d.Began(job)))
}

// Remove forgets a job that has left the stream.
func (d Debounces) Remove(job *Job) {
	if job.Latest != 0 {
		d.Rows.Delete(debounceKey(job.Seq))
	}
}

// Purge forgets all jobs.
func (d Debounces) Purge() {
	from, to := []byte{rowkind.Debounce}, []byte{rowkind.Debounce + 1}
	if _, _, ok := d.Rows.Seek(from, to); ok {
		d.Rows.DeleteRange(from, to)
	}
}

func (h *headers) parseMaxDelay() (time.Duration, bool) {
	if h.maxDelay == nil {
		return 0, false
	}
	return ParseDelay(string(h.maxDelay))
}

// limitDelay sets Latest and caps Due, as if the job were the first of its series.
func (j *Job) limitDelay(h *headers) {
	if d, ok := h.parseMaxDelay(); ok {
		j.Latest = jsapi.After(j.Time, int64(d))
		j.Due = min(j.Due, j.Latest)
	}
}
