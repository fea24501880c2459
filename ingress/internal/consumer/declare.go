package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/declare"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// declareConsumer is JOB.DECLARE of a stream that exists.
func (st *Set) declareConsumer(ac *api.Call) {
	req, bad := declare.Decode(ac.Body)
	if bad == nil && !st.isJobQueue() {
		bad = declare.NotAQueue(st.Row.Name)
	}
	if bad != nil {
		ac.Error(bad)
		return
	}
	st.SubmitCall(&declareOp{createConsumerOp: createConsumerOp{st: st, ac: ac, created: st.e.Wall()}, declared: req}, ac)
}

// declareOp finds the consumer that the sender of a JOB.DECLARE pulls from, and creates it if there is none.
type declareOp struct {
	createConsumerOp
	declared *jsapi.DeclareRequest
}

// Plan implements plan.Op.
func (o *declareOp) Plan(p *plan.Planner) uint64 {
	st := o.st
	o.err, o.is, o.made, o.cfg = nil, nil, false, nil
	if st.Plan() == nil || st.Gone {
		o.err = jsapi.WithText(jsapi.CodeClusterNotAvail, "the queue is being deleted; retry")
		return 0
	}
	cfg := declare.Parts(st.Row.Name, o.declared).Consumer
	if o.is = st.defaultConsumer(cfg.Durable); o.is != nil {
		return st.DependsOn()
	}
	cfg.Name = cfg.Durable
	o.req = &jsapi.CreateConsumerRequest{Stream: st.Row.Name, Config: *cfg}
	tick := o.createConsumerOp.Plan(p)
	if jsapi.IsCode(o.err, jsapi.CodeConsumerMaxPendingAckExcess) {
		o.req.Config.MaxAckPending = 0 // as many as the limits allow
		tick = o.createConsumerOp.Plan(p)
	}
	return tick
}

// defaultConsumer returns the consumer without a filter, or else the one with the given name, or nil.
func (st *Set) defaultConsumer(name string) *consumer {
	for _, c := range st.match.all {
		if !c.gone {
			return c
		}
	}
	if c := st.consumers[name]; c != nil && !c.gone {
		return c
	}
	return nil
}

// Done implements plan.Op.
func (o *declareOp) Done(*plan.Planner) {
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	o.applied()
	queue, cfg := o.st.Config(), o.is.cfg
	o.ac.Answer(jsapi.DeclareResponse{
		Response: jsapi.NewResponse(o.ac.Req.Verb), Created: o.made,
		Subjects: queue.Subjects, TenantToken: queue.JobQueue().TenantToken, History: o.is.jobs.HasHistory(),
		Consumer: cfg.Name, AckWait: cfg.AckWait, MaxBatch: cfg.MaxRequestBatch, MaxExpires: cfg.MaxRequestExpires,
	})
}
