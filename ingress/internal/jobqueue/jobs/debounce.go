package jobs

import (
	"encoding/binary"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// kindDebounce is a kind of the queue's own rows, above those of packages history and workflow.
const kindDebounce = 64

// Debounces remembers when the chain of replacements began that a job with a longest delay continues. The first job of a
// chain has no row. Its methods read and write nothing for a job without Latest.
type Debounces struct{ Rows Rows }

func debounceKey(seq uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kindDebounce}, seq) }

// Began returns the time of the first publish of a job's chain.
func (d Debounces) Began(job *Job) int64 {
	if job.Latest != 0 {
		if value, ok := d.Rows.Get(debounceKey(job.Seq)); ok {
			began, _ := binary.Uvarint(value)
			return int64(began)
		}
	}
	return job.Time
}

// Continue enters a job that has just replaced another, whose chain began at the given time.
func (d Debounces) Continue(job *Job, began int64) {
	if job.Latest != 0 {
		d.Rows.Put(debounceKey(job.Seq), binary.AppendUvarint(nil, uint64(began)))
	}
}

// Due returns when a job may run. That is before its Due if its chain has waited long enough.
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
	from, to := []byte{kindDebounce}, []byte{kindDebounce + 1}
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

// limitDelay applies the longest delay of a job to the job alone.
func (j *Job) limitDelay(h *headers) {
	if d, ok := h.parseMaxDelay(); ok {
		j.Latest = jsapi.After(j.Time, int64(d))
		j.Due = min(j.Due, j.Latest)
	}
}
