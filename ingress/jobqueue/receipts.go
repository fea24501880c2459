package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
)

// Remember implements control.Index.
func (x controlIndex) Remember(seq uint64, id string) {
	q := x.queue
	if q.history.On() && !q.stream.Config().Sealed {
		q.journals.Remember(seq, id)
	}
}

// HasSpaceToRemember implements control.Index.
func (x controlIndex) HasSpaceToRemember(seq uint64) bool {
	return x.queue.quota.Fits(seq, mailbox.RequestSize)
}

// receiptsOf returns the receipts for the record of a job that is leaving the queue.
func (q *Queue) receiptsOf(seq uint64) mailbox.Receipts {
	if q.journals.Empty() {
		return nil
	}
	return q.journals.Receipts(seq)
}
