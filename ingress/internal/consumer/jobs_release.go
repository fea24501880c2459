package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// releaseStep bounds the leases that one step of a release ends.
const releaseStep = 1024

// Release serves STREAM.RELEASE.
func (st *Set) Release(ac *api.Call) {
	var req jsapi.ReleaseRequest
	bad := jsapi.DecodeOptional(ac.Body, &req)
	switch {
	case bad != nil:
		ac.Error(bad)
	case st.queue == nil:
		ac.Error(jsapi.WithText(jsapi.CodeBadRequest, "cannot release: the stream is not a job queue ("+jsapi.MetaJobs+")"))
	case req.All == (req.Key != "") || req.All && req.Tenant != "":
		ac.Error(jsapi.WithText(jsapi.CodeBadRequest, `cannot release: send either "key", with its "tenant" if it has `+
			`one, or "all": true`))
	default:
		st.SubmitCall(&releaseOp{q: st.queue, ac: ac, req: req}, ac)
	}
}

// releaseOp ends leases whose jobs have left the queue. It is submitted once for each step.
type releaseOp struct {
	plan.OpBase
	q       *queue
	ac      *api.Call
	req     jsapi.ReleaseRequest
	earlier int // leases ended by the steps that are applied
	// What Plan decided.
	released int
	next     uint64
}

// Plan implements plan.Op.
func (o *releaseOp) Plan(p *plan.Planner) uint64 {
	o.released, o.next = 0, 0
	key := jobs.KeyName(o.req.Tenant, o.req.Key)
	for _, c := range o.q.st.consumers {
		j := c.jobs
		switch {
		case !j.live():
			continue
		case o.req.All:
			o.released += j.sched.ReleaseAll(releaseStep-o.released, p.Now())
		case j.sched.Release(key, p.Now()):
			o.released++
		}
		if seq, ok := j.sched.KeyOwner(key); ok && (o.next == 0 || seq < o.next) {
			o.next = seq
		}
		j.changed()
	}
	return o.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *releaseOp) Done(*plan.Planner) {
	total := o.earlier + o.released
	if o.released == releaseStep {
		o.q.submit(&releaseOp{q: o.q, ac: o.ac, req: o.req, earlier: total})
		return
	}
	o.ac.Answer(jsapi.ReleaseResponse{Response: jsapi.NewResponse(o.ac.Req.Verb), Released: uint64(total), HeldBy: o.next})
}

// Fail implements plan.Op.
func (o *releaseOp) Fail(bool) { o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }
