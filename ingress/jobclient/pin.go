package jobclient

import (
	"encoding/json"
	"errors"
	"sync/atomic"
)

// ErrQueueReplaced is the error of a reply from a later queue of the same name, in which a sequence means another job.
var ErrQueueReplaced = errors.New("the job's queue was deleted or replaced; restore a backup that has the job, " +
	"or enqueue the job again")

// A QueuePin keeps a series of reads with the queue of the first reply. The zero value is ready for concurrent use.
type QueuePin struct{ id atomic.Pointer[string] }

// Set pins the queue, unless one is pinned already. It ignores an empty ID.
func (p *QueuePin) Set(queueID string) {
	if queueID != "" {
		p.id.CompareAndSwap(nil, &queueID)
	}
}

// Accepts reports whether a reply names the pinned queue, or none.
func (p *QueuePin) Accepts(reply []byte) bool {
	var from struct {
		QueueID string `json:"queue_id"`
	}
	_ = json.Unmarshal(reply, &from) // the caller decodes the reply too
	p.Set(from.QueueID)
	return from.QueueID == "" || from.QueueID == *p.id.Load()
}
