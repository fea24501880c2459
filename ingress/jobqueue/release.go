package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// releaseStep bounds the leases that one releaseOp ends.
const releaseStep = 1024

// answerRelease serves STREAM.RELEASE. A job that is removed while it runs keeps its lease, and so its key, until its worker
// replies. With this request an operator ends such leases early.
func (q *Queue) answerRelease(ac *api.Call) {
	var req jsapi.ReleaseRequest
	bad := jsapi.DecodeOptional(ac.Body, &req)
	tenantWithoutKey := req.All && req.Tenant != ""
	switch {
	case bad != nil:
		ac.Error(bad)
	case q == nil:
		ac.Error(jsapi.WithText(jsapi.CodeBadRequest, "cannot release: the stream is not a job queue ("+jsapi.MetaJobs+")"))
	case req.All == (req.Key != "") || tenantWithoutKey: // the first means both or neither
		ac.Error(jsapi.WithText(jsapi.CodeBadRequest, `cannot release: send either "key", with its "tenant" if it has `+
			`one, or "all": true`))
	default:
		q.stream.SubmitCall(&releaseOp{queue: q, call: ac, req: req}, ac)
	}
}

// releaseOp ends leases whose jobs have left the queue. It is submitted once for each step.
type releaseOp struct {
	plan.OpBase
	queue   *Queue
	call    *api.Call
	req     jsapi.ReleaseRequest
	earlier int // leases ended by the steps that are applied
	// The results of Plan.
	released  int
	keyHolder uint64 // the job that holds the key afterwards, or 0
}

// Plan implements plan.Op.
func (o *releaseOp) Plan(p *plan.Planner) uint64 {
	o.released, o.keyHolder = 0, 0
	key := jobs.KeyName(o.req.Tenant, o.req.Key)
	for j := range o.queue.allConsumers {
		switch {
		case !j.canChange():
			continue
		case o.req.All:
			o.released += j.scheduler.ReleaseAll(releaseStep-o.released, p.Now())
		case j.scheduler.Release(key, p.Now()):
			o.released++
		}
		if seq, ok := j.scheduler.KeyOwner(key); ok && (o.keyHolder == 0 || seq < o.keyHolder) {
			o.keyHolder = seq
		}
		j.recordAndRequestDispatch()
	}
	return o.queue.stream.DependsOn()
}

// Done implements plan.Op.
func (o *releaseOp) Done(*plan.Planner) {
	total := o.earlier + o.released
	if o.released == releaseStep {
		o.queue.submitOp(&releaseOp{queue: o.queue, call: o.call, req: o.req, earlier: total})
		return
	}
	o.call.Answer(jsapi.ReleaseResponse{
		Response: jsapi.NewResponse(o.call.Req.Verb), Released: uint64(total), HeldBy: o.keyHolder,
	})
}

// Fail implements plan.Op.
func (o *releaseOp) Fail(bool) { o.call.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }
