package publish

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/digest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Digests gives the message of a publish to the job that has its unique name.
type Digests interface {
	// CheckLevel returns an error if the cluster's feature level is too low for digests.
	CheckLevel() *jsapi.Error
	// Earlier returns the job that has got a message before, or 0.
	Earlier(message *digest.Message) uint64
	// Living returns the job that has a unique name, or nil if there is none or it is dead.
	Living(name jobs.Name) *record.Message
	// Join adds a message to an existing job, unless a limit or a quota rejects it.
	Join(job *record.Message, message *digest.Message) *jsapi.Error
	// Start adds a message to the job that its publish has just stored.
	Start(seq uint64, message *digest.Message)
}

// cutMessage moves the message of a publish from its header to o.message. Batches and schedules keep the header, for which
// jobs.Rules.Check then rejects them.
func (o *Op) cutMessage() (err *jsapi.Error) {
	hasOptions := o.parsed.UnknownHoldfast
	if hasOptions && o.message == nil && !o.batched && !o.parsed.HasSchedule() {
		o.message, o.header, err = digest.Cut(o.header)
	}
	if o.message != nil {
		o.parsed.MsgID = nil // it is no longer that of the job
	}
	return err
}

// resolveDigest is resolveJob for a publish with a message. If an existing job gets the message, stop is true, and o.ack
// names that job without marking a duplicate.
func (o *Op) resolveDigest(s *plan.Stream) (stop bool) {
	t, digests := o.target, o.target.jobs.Digests()
	name, err := o.checkDigest(s)
	if err != nil {
		o.err = err
		return true
	}
	o.message.SetKey(t.jobs.rules.TenantText(o.subject, o.header), name)
	if seq := digests.Earlier(o.message); seq != 0 {
		o.ack.Seq, o.ack.Duplicate = seq, true
		return true
	}
	job := digests.Living(name)
	switch {
	case job == nil:
		o.err = o.checkTenantLimit(nil)
		return o.err != nil
	case t.lowOnDisk():
		o.err = jsapi.ErrLowDiskSpace()
	case !jobs.LabelsIn(o.header).Match(jobs.LabelsIn(job.Header)):
		o.err = jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			"job %d, which has the unique name, has other labels, and a cancel by those would drop this message: "+
				"give all messages of a digest the same labels", job.Seq))
	default:
		o.err = t.checkNeverExpires(job, fmt.Sprintf("job %d, which has the unique name,", job.Seq))
	}
	if o.err == nil {
		o.err = digests.Join(job, o.message)
	}
	if o.err == nil {
		o.ack.Seq = job.Seq
	}
	return true
}

// checkDigest validates a publish with a message as a new job, even if it will store none. It returns its unique name.
func (o *Op) checkDigest(s *plan.Stream) (name jobs.Name, _ *jsapi.Error) {
	t := o.target
	if err := t.jobs.Digests().CheckLevel(); err != nil {
		return name, err
	}
	if !t.jobs.rules.History {
		return name, jsapi.WithText(jsapi.CodeBadRequest,
			"a message needs a queue with history: set the queue's metadata "+jsapi.MetaHistory)
	}
	if _, err := t.CheckJob(s, o.subject, o.header, o.payload); err != nil {
		return name, err
	}
	if err := t.checkArguments(o.payload); err != nil {
		return name, err
	}
	job, _ := t.jobs.rules.Read(o.asMessage())
	return job.Unique, t.checkNeverExpires(o.asMessage(), "the job")
}

// checkNeverExpires rejects a message for a job that could expire with it. what describes the job.
func (t *Target) checkNeverExpires(job *record.Message, what string) *jsapi.Error {
	at, setting := jobs.ExpiryOf(t.Config, job)
	if at == jobs.Never {
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
		"%s would expire by %s, and drop its messages: use %s only for jobs without a TTL or a max_age",
		what, setting, jsapi.HdrJobMessage))
}
