package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Replacer removes the jobs that publishes with Holdfast-Replace take the place of.
type Replacer interface {
	// Running reports whether a planned job has a lease.
	Running(subject string, seq uint64) bool
	// Replace plans the removal of a job.
	Replace(seq uint64)
}

// earlierJobs gives access to the job that a publish or a firing duplicates. The server's Replacer implements it.
type earlierJobs interface {
	// TenantOf returns the tenant of a job that is stored or has a record.
	TenantOf(seq uint64) (tenant jobs.Name, known bool)
	// RetryNow ends the backoff of a stored job, and reports whether it had one.
	RetryNow(seq uint64) bool
	// FinishesIfReplaced reports whether a stored job only loses its unique name to a replacement.
	FinishesIfReplaced(seq uint64) bool
}

// UseReplacer sets the queue's Replacer. Call it after UseJobs, and only on a job queue.
func (t *Target) UseReplacer(r Replacer) {
	t.jobs.replacer = r
	t.jobs.earlier, _ = r.(earlierJobs)
}

// resolveReplacement handles Holdfast-Replace on a valid job. On entry, o.ack.Seq is the job that holds its unique name, or
// 0. With the header, the new job is no duplicate, and it removes the holder unless that is running or must finish.
func (o *Op) resolveReplacement() {
	holder, t := o.ack.Seq, o.target
	if t.jobs == nil {
		return
	}
	headerMatters := holder != 0 || t.Config.DenyDelete // tested first, to spare parsing the headers
	if !headerMatters || !jobs.Replaces(o.header) {
		return
	}
	o.ack.Seq = 0
	switch {
	case t.Config.DenyDelete:
		o.err = jsapi.WithText(jsapi.CodeBadRequest,
			jsapi.HdrJobReplace+" cancels a job, which the queue's deny_delete forbids: remove the header")
	case t.jobs.earlier != nil && t.jobs.earlier.FinishesIfReplaced(holder):
	case !t.jobs.replacer.Running(o.subject, holder):
		o.replacedSeq = holder
	}
}

// replacedSize returns the stored size of the job that the message replaces.
func (o *Op) replacedSize(s *plan.Stream) uint64 {
	m := plannedMessage(s, o.replacedSeq)
	if m == nil {
		return 0
	}
	return plan.StoredSize(m.Subject, m.Header, m.Payload)
}
