package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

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
	case t.jobs.FinishesIfReplaced(holder):
	case !t.jobs.Running(o.subject, holder):
		o.replacedSeq = holder
	}
}

// replacedSize returns the stored size of the job that the message replaces.
func (o *Op) replacedSize(s *plan.Stream) uint64 {
	m := s.Planned(o.replacedSeq)
	if m == nil {
		return 0
	}
	return plan.StoredSize(m.Subject, m.Header, m.Payload)
}
