package control

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

func (q *Queue) changeSchedule(call *api.Call) *jsapi.Error {
	o := &scheduleOp{queue: q, call: call}
	if err := jsapi.DecodeStrict(call.Body, &o.req); err != nil {
		return err
	}
	if err := schedule.CheckRequest(&o.req); err != nil {
		return err
	}
	q.stream.SubmitCall(o, call)
	return nil
}

// scheduleOp is JOB.SCHEDULE.
type scheduleOp struct {
	plan.OpBase
	queue *Queue
	call  *api.Call
	req   jsapi.ScheduleRequest
	// Results of Plan.
	out   publish.Appender
	reply jsapi.ScheduleResponse
	err   *jsapi.Error
}

// Plan implements plan.Op.
func (o *scheduleOp) Plan(p *plan.Planner) uint64 {
	o.out.Begin(p, o.queue.stream.Target)
	s := o.queue.planned()
	if s == nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.reply, o.err = o.out.Schedule(s, &o.req)
	return o.queue.env.History.DependsOn()
}

// Done implements plan.Op.
func (o *scheduleOp) Done(p *plan.Planner) {
	o.out.Done(p)
	if o.err != nil {
		o.call.Error(o.err)
		return
	}
	o.reply.Response = jsapi.NewResponse(o.call.Req.Verb)
	o.call.Answer(o.reply)
}

// Fail implements plan.Op.
func (o *scheduleOp) Fail(bool) { o.call.Abandon() }
