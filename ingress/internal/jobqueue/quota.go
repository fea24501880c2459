package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/journal"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/saved"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// UseCounter follows Open. The engine owns the Counter, because dead-letter streams have one too.
func (q *Queue) UseCounter(c *saved.Counter) {
	if q != nil {
		q.saved = c
	}
}

func (x jobIndex) Admit(seq uint64, size int) *jsapi.Error { return x.q.saved.Admit(seq, size) }

// checkQuota returns the answer if a reply must wait before it saves its checkpoint and size more bytes. An ack frees them.
func (o *ackOp) checkQuota(size int) (rejection string) {
	q := o.j.q
	if o.ack.Kind == jsapi.AckAck || o.ack.Kind == jsapi.AckNext {
		return ""
	}
	if o.steps != nil && o.steps.Checkpoint != nil {
		size += len(o.steps.Checkpoint) - q.steps.CheckpointSize(o.seq)
	}
	if err := q.saved.Admit(o.seq, size); err != nil {
		return jsapi.ReplyErrPrefix + "quota: " + err.Description
	}
	return ""
}

// growth returns about how many bytes the reply of a stored workflow adds to its state.
func (a *journalAck) growth() int {
	if a.journal.Verb == journal.VerbRestart && !a.stopping {
		return len(a.journal.Arguments) - a.q.journals.Replaceable(a.seq)
	}
	if entries := a.journal.Append; entries != nil && a.saved == 0 {
		return len(entries.Entries)
	}
	return 0
}
