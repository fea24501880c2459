package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// batchMembers returns nil unless the stream is a job queue that can have job batches.
func (t *Target) batchMembers() JobBatches { //nolint:ireturn // the job queue supplies it
	if t.jobs == nil || !t.jobs.rules.History {
		return nil
	}
	return t.jobs.JobQueue
}

// holderOfID returns the sequence of the job that has the ID, or 0 if the ID is free or the publish may take it over.
func (o *Op) holderOfID(id jobs.Name) uint64 {
	seq := o.target.jobs.SeqOfID(id)
	if m := o.target.batchMembers(); seq != 0 && m != nil && m.FreesID(o.header, seq, id) {
		return 0
	}
	return seq
}

// asJob returns the message with the subject that it would be stored on.
func (o *Op) asJob() record.Message {
	if o.target.transform != nil {
		_ = o.transformSubject() // prepareMessage reports the error
	}
	return record.Message{Subject: o.subject, Header: o.header, Payload: o.payload}
}

// resolveWithBatches passes the publish to its job batches, and overwrites o.ack and o.err with their result. They may turn
// a new job into a duplicate, and reject either.
func (o *Op) resolveWithBatches() {
	if m := o.target.batchMembers(); m != nil && len(o.header) > 0 {
		o.ack.Seq, o.err = m.Check(o.asJob(), o.ack.Seq)
		o.ack.Duplicate = o.ack.Seq != 0
	}
}

// reportRejectedMember notifies the job batches of a rejection during Plan. dependsOn is the envelope that the rejection
// depends on. It returns the envelope that the reply must wait for, which is later if the batches have planned a change.
func (o *Op) reportRejectedMember(s *plan.Stream, dependsOn uint64) uint64 {
	if m := o.target.batchMembers(); m != nil && len(o.header) > 0 && m.Rejected(o.asJob()) {
		return max(dependsOn, envelopeOfLastChange(s))
	}
	return dependsOn
}

// reportEarlyRejection notifies the job batches of a rejection outside of Plan.
func (o *Op) reportEarlyRejection() {
	if m := o.target.batchMembers(); m != nil && len(o.header) > 0 {
		m.Refused(o.asJob())
	}
}

func (a *Atomic) asJobs() []record.Message {
	all := make([]record.Message, len(a.messages))
	for i, o := range a.messages {
		all[i] = o.asJob()
	}
	return all
}

// reportRejectedMembers notifies the job batches of a rejected atomic batch, unless it is the retry of a stored one.
func (a *Atomic) reportRejectedMembers() {
	m := a.target.batchMembers()
	if m == nil {
		return
	}
	messages := a.asJobs()
	for i, o := range a.messages {
		if o.ack.Duplicate && m.Retried(messages, messages[i], o.ack.Seq) {
			return
		}
	}
	m.Rejected(messages...)
}
