package jobqueue

import (
	"errors"
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A dead letter copies all of a job's state in one entry of the Raft log. Some jobs bring more than the limits allow for: a
// failure job has the journal of the job that has failed, and a raised max_payload admits larger arguments. That excess,
// the journal and the mailbox then share the space of one journal and one mailbox.

// spareBytes returns how many bytes the journal and the mailbox of a job may grow by together, apart from their own limits.
func (q *Queue) spareBytes(seq uint64) int {
	excess := q.failures.links.InheritedBytes(seq)
	if q.sender.MaxPayload() > jsapi.DefaultMaxPayload {
		if m := q.plannedMessage(seq); m != nil {
			excess += max(len(m.Payload)-jsapi.MaxJobValue, 0)
		}
	}
	if excess == 0 {
		return math.MaxInt32
	}
	lines, mail := q.journals.Sizes(seq)
	return journal.MaxBytes + mailbox.MaxBytes - excess - lines - mail
}

// journalLimit returns the most bytes that the journal of a job may have now.
func (q *Queue) journalLimit(seq uint64) int {
	if spare := q.spareBytes(seq); spare < journal.MaxBytes {
		lines, _ := q.journals.Sizes(seq)
		return min(journal.MaxBytes, lines+max(spare, 0))
	}
	return journal.MaxBytes
}

// checkSpareBytes returns an error if a job has no spare bytes for a message or an answer.
func (q *Queue) checkSpareBytes(seq uint64, size int) error {
	if size > q.spareBytes(seq) {
		return errors.New("the job has no space left beside its arguments and journals: " +
			"send a smaller value, or send again when it has received its messages")
	}
	return nil
}
