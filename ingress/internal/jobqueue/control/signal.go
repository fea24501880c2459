package control

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (q *Queue) signal(ac *api.Call) *jsapi.Error {
	var req jsapi.JobSignalRequest
	switch err := q.decode(ac, &req, &req.JobRef); {
	case err != nil:
		return err
	case !steps.ValidName(req.Name):
		return badRequest(`invalid "name" %.64q: use 1 to %d bytes without spaces or control characters`,
			req.Name, steps.MaxName)
	case len(req.Value) > jsapi.MaxJobSignal:
		return badRequest(`"value" has %d bytes: use at most %d`, len(req.Value), jsapi.MaxJobSignal)
	}
	q.st.SubmitCall(&signalOp{jobOp: jobOp{q: q, ac: ac, ref: req.JobRef}, name: req.Name, value: req.Value}, ac)
	return nil
}

// signalOp is JOB.SIGNAL. Repeating it is harmless: the first value of a name stays.
type signalOp struct {
	jobOp
	name  string
	value []byte
	// What Plan decided.
	duplicate bool
}

// Plan implements plan.Op.
func (o *signalOp) Plan(*plan.Planner) uint64 {
	if m := o.lookup(); o.err == nil {
		o.err = o.store(m)
	}
	return o.q.env.History.DependsOn()
}

// store gives the signal to the job that info describes. m is nil if that has ended.
func (o *signalOp) store(m *record.Message) *jsapi.Error {
	q, info := o.q, o.info
	switch _, o.duplicate = q.env.Steps.Value(info.Seq, o.name); {
	case m == nil:
		return badRequest("job %d has ended as %s, so it takes no signal", info.Seq, info.State)
	case info.State == jsapi.JobSchedule:
		return badRequest("message %d is a schedule: send the signal to one of its jobs", info.Seq)
	case o.duplicate:
		return nil
	case q.st.Config().Sealed:
		return jsapi.NewError(jsapi.CodeStreamSealed)
	}
	if err := q.env.Index.Signal(m, o.name, o.value); err != nil {
		return badRequest("%v", err)
	}
	o.info = q.details(q.plan(), m)
	return nil
}

// Done implements plan.Op.
func (o *signalOp) Done(*plan.Planner) {
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	o.ac.Answer(jsapi.JobSignalResponse{Response: jsapi.NewResponse(o.ac.Req.Verb), JobInfo: o.info, Duplicate: o.duplicate})
}
