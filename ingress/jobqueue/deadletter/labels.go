package deadletter

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// hdrLabelTags has the labelindex.Tags of a letter.
const hdrLabelTags = jsapi.HdrDeadPrefix + "Tags"

// tenantOf returns the tenant of a job or a letter.
func (q *Queue) tenantOf(m *record.Message) jobs.Name {
	return jobs.Rules{TenantToken: q.stream.Config().JobQueue().TenantToken}.Tenant(m.Subject, m.Header)
}

func (q *Queue) tagsOf(job *record.Message) labelindex.Tags {
	labels := jobs.LabelsIn(job.Header)
	if labels == "" {
		return nil
	}
	return labelindex.TagsOf(labels, q.tenantOf(job))
}

// nextByLabel returns the sequence of the next letter that may have the labels of the redrive, and moves the cursor past
// it. It returns 0 if this step has found none.
func (o *redriveOp) nextByLabel(s *step) (seq uint64) {
	for at := &o.planned; seq == 0 && !at.finished() && !s.exhausted(); s.read++ {
		var next uint64
		seq, next = o.byLabel.Next(s.from.Plan().JobRows(wholeStream), at.From)
		at.From = cmp.Or(next, at.UpTo+1)
	}
	return seq
}

// scopeCheckOp precedes a redrive by label that names no tenant. It rejects the request if that selects the letter of a
// tenant, and otherwise starts the redrive for the letters that it has checked.
type scopeCheckOp struct {
	plan.OpBase
	redrive *redriveOp
	cursor  *labelindex.Cursor
	from    uint64 // 0 after the last letter
	err     *jsapi.Error
}

// Plan implements plan.Op.
func (o *scopeCheckOp) Plan(p *plan.Planner) uint64 {
	q, at := o.redrive.queue, &o.redrive.planned
	letters, _ := q.letterStream()
	if letters == nil || q.stream.Gone { // the redrive reports it
		o.from = 0
		return 0
	}
	at.UpTo = min(at.UpTo, letters.Plan().Applied().LastSeq)
	rows := letters.Plan().JobRows(wholeStream)
	for s := (step{planner: p, from: letters}); o.from != 0 && o.err == nil && !s.exhausted(); {
		var seq uint64
		seq, o.from = o.cursor.Next(rows, o.from)
		if m := s.readMessage(seq); m != nil && o.redrive.selects(m) && q.tenantOf(m) != (jobs.Name{}) {
			o.err = jsapi.ErrAllTenantsRequired()
		}
		if o.from > at.UpTo {
			o.from = 0
		}
	}
	return letters.DependsOn()
}

// Done implements plan.Op.
func (o *scopeCheckOp) Done(*plan.Planner) {
	switch r := o.redrive; {
	case o.err != nil:
		r.call.Error(o.err)
	case o.from != 0:
		r.queue.stream.YieldReply(o)
	default:
		r.applied.UpTo = r.planned.UpTo
		r.queue.stream.Group.Post(func() { r.queue.stream.SubmitCall(r, r.call) })
	}
}

// Fail implements plan.Op.
func (o *scopeCheckOp) Fail(bool) { o.redrive.call.Abandon() }
