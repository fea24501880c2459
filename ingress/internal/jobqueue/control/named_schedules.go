package control

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/schedule"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
)

func (q *Queue) changeSchedule(ac *api.Call) *jsapi.Error {
	o := &scheduleOp{q: q, ac: ac}
	if err := jsapi.DecodeStrict(ac.Body, &o.req); err != nil {
		return err
	}
	if err := schedule.CheckRequest(&o.req); err != nil {
		return err
	}
	q.st.SubmitCall(o, ac)
	return nil
}

// scheduleOp is JOB.SCHEDULE.
type scheduleOp struct {
	plan.OpBase
	q   *Queue
	ac  *api.Call
	req jsapi.ScheduleRequest
	// What Plan decided.
	out   publish.Appender
	reply jsapi.ScheduleResponse
	err   *jsapi.Error
}

// Plan implements plan.Op.
func (o *scheduleOp) Plan(p *plan.Planner) uint64 {
	o.out.Begin(p, o.q.st.Target)
	s := o.q.plan()
	if s == nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.reply, o.err = o.out.Schedule(s, &o.req)
	return o.q.env.History.DependsOn()
}

// Done implements plan.Op.
func (o *scheduleOp) Done(p *plan.Planner) {
	o.out.Done(p)
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	o.reply.Response = jsapi.NewResponse(o.ac.Req.Verb)
	o.ac.Answer(o.reply)
}

// Fail implements plan.Op.
func (o *scheduleOp) Fail(bool) { o.ac.Abandon() }
