package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// childAdapter is an optional part of members, whose methods are released API.
type childAdapter interface {
	// AdaptChild returns the header block that a job gets from its parent, or why it cannot have that parent.
	AdaptChild(subject string, header []byte) ([]byte, *jsapi.Error)
}

// members tells the batches of a job queue about the publishes that are not stored: duplicates and rejected ones.
type members interface {
	// Check returns the job that a publish duplicates, or 0, and why its batches reject it. The original of a duplicate
	// joins its batches.
	Check(m record.Message, duplicateOf uint64) (uint64, *jsapi.Error)
	// FreesID reports whether a publish may take the ID of the job seq.
	FreesID(header []byte, seq uint64) bool
	// CheckAtomic returns why the batches of the jobs of an atomic batch reject them.
	CheckAtomic(messages []record.Message) *jsapi.Error
	// Retried reports whether an atomic batch is stored already, given that its message m duplicates the job seq.
	Retried(messages []record.Message, m record.Message, seq uint64) bool
	// Rejected is called while jobs are planned, and reports whether one was a member. Refused is called at other times.
	Rejected(messages ...record.Message) bool
	Refused(m record.Message)
}

// UseMembers follows UseBatches. Only the server can call it.
func (t *Target) UseMembers(m members) { t.jobs.members = m }

// batchMembers returns nil unless the stream is a job queue that can have batches.
func (t *Target) batchMembers() members { //nolint:ireturn // the server supplies it
	if t.jobs == nil || !t.jobs.rules.History {
		return nil
	}
	return t.jobs.members
}

// holderOfID returns the job that keeps a publish from using its ID, or 0.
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
		_ = o.transformSubject() // checkMessage reports the error
	}
	return record.Message{Subject: o.subject, Header: o.header, Payload: o.payload}
}

// checkMember may turn a job into a duplicate, or a job or duplicate into a rejection.
func (o *Op) checkMember() {
	if m := o.target.batchMembers(); m != nil && len(o.header) > 0 {
		o.ack.Seq, o.err = m.Check(o.asJob(), o.ack.Seq)
		o.ack.Duplicate = o.ack.Seq != 0
	}
}

// reportRejectedMember follows a rejection during Plan that depends on an envelope, and returns the one that it then depends on.
func (o *Op) reportRejectedMember(s *plan.Stream, dependsOn uint64) uint64 {
	if m := o.target.batchMembers(); m != nil && len(o.header) > 0 && m.Rejected(o.asJob()) {
		return max(dependsOn, s.Rests())
	}
	return dependsOn
}

// reportEarlyRejection follows a rejection outside of Plan.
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

// reportRejectedMembers follows the rejection of an atomic batch, unless that is the retry of one that is stored.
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
