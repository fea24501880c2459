package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// childAdapter is an optional extension of members. It is separate because the methods of members are released API.
type childAdapter interface {
	// AdaptChild returns the job's header block with the priority that it inherits from its parent, or an error if it
	// cannot have that parent.
	AdaptChild(subject string, header []byte) ([]byte, *jsapi.Error)
}

// batchFinder is another optional extension of members.
type batchFinder interface {
	// ContinuesBatch reports whether a job joins or awaits a job batch that has begun.
	ContinuesBatch(m record.Message) bool
}

// members notifies the job batches of a queue of the publishes that are not stored: duplicates and rejected jobs. A batch
// needs them to know whether all its members have arrived.
type members interface {
	// Check adds a publish to its job batches if it is a duplicate: its original joins them in its place. It returns that
	// original, which the batches may find even if duplicateOf is 0, and an error if they reject the publish.
	Check(m record.Message, duplicateOf uint64) (uint64, *jsapi.Error)
	// FreesID reports whether a publish may take the ID of the job seq.
	FreesID(header []byte, seq uint64) bool
	// CheckAtomic returns an error if the job batches reject the jobs of an atomic batch.
	CheckAtomic(messages []record.Message) *jsapi.Error
	// Retried reports whether an atomic batch is stored already, given that its message m duplicates the job seq. If so, it
	// clears the rejections that earlier repeats of these messages have recorded.
	Retried(messages []record.Message, m record.Message, seq uint64) bool
	// Rejected records jobs that were rejected during Plan, and reports whether any of them was a member of a job batch.
	Rejected(messages ...record.Message) bool
	// Refused is Rejected for a job that never reached the planner.
	Refused(m record.Message)
}

// UseMembers connects the queue's job batches. Call it after UseBatches. Only the server can call it.
func (t *Target) UseMembers(m members) { t.jobs.members = m }

// batchMembers returns nil unless the stream is a job queue that can have job batches.
func (t *Target) batchMembers() members { //nolint:ireturn // the server supplies it
	if t.jobs == nil || !t.jobs.rules.History {
		return nil
	}
	return t.jobs.members
}

// holderOfID returns the sequence of the job that has the ID, or 0 if the ID is free or the publish may take it over.
func (o *Op) holderOfID(id jobs.Name) uint64 {
	seq := o.target.jobs.seqOfID(id)
	if m := o.target.batchMembers(); seq != 0 && m != nil && m.FreesID(o.header, seq) {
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
