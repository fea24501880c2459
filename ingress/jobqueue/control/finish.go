package control

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func (q *Queue) finishJob(call *api.Call) *jsapi.Error {
	o := new(finishOp)
	if err := q.decodeFinish(call, o); err != nil {
		return err
	}
	q.stream.SubmitCall(o, call)
	return nil
}

// decodeFinish reads a JOB.FINISH or JOB.SKIP into o.
func (q *Queue) decodeFinish(call *api.Call, o *finishOp) *jsapi.Error {
	var req struct {
		jsapi.JobFinishRequest
		Force bool `json:"force"`
	}
	if err := q.requireBatches(call.Req.Verb.String()); err != nil {
		return err
	}
	if err := q.decodeJobRequest(call, &req, &req.JobRef); err != nil {
		return err
	}
	if limit := q.stream.Config().ResultLimit(); len(req.Result) > limit {
		return badRequest(`"result" has %d bytes: use at most %d`, len(req.Result), limit)
	}
	if req.Force && call.Req.Verb != jsapi.VerbJobFinish {
		return badRequest(`"force" is only for JOB.FINISH: leave it out`)
	}
	o.force, o.replace = req.Force, req.Replace
	o.byHand = jsapi.ByHandFinished
	if call.Req.Verb == jsapi.VerbJobSkip {
		o.byHand = jsapi.ByHandSkipped
	}
	o.queue, o.call = q, call
	o.ref, o.result = req.JobRef, req.Result
	return nil
}

// finishOp is JOB.FINISH. Repeating it is harmless: a job that is done keeps its result, unless replace is set.
type finishOp struct {
	jobOp
	result []byte
	// force also finishes a running job. The leases in a restored queue have no workers.
	force   bool
	replace bool
	byHand  string
}

// Plan implements plan.Op.
func (o *finishOp) Plan(p *plan.Planner) uint64 {
	q := o.queue
	switch m := o.lookupJob(); {
	case o.err != nil:
	case o.info.State == jsapi.JobDone:
		o.err = o.replaceResult(p.Now())
	case m == nil:
		o.err = badRequest("job %d has already ended as %s, so it cannot be finished", o.info.Seq, o.info.State)
	case o.info.State == jsapi.JobRunning && !o.force:
		o.err = badRequest("job %d is running: let its worker finish it, or cancel it", o.info.Seq)
	case o.info.State == jsapi.JobSchedule:
		o.err = badRequest("message %d is a schedule: cancel it instead", o.info.Seq)
	case q.stream.Config().Sealed:
		o.err = jsapi.NewError(jsapi.CodeStreamSealed)
	default:
		o.err = o.finishStored(m.Seq)
	}
	return max(q.env.History.DependsOn(), q.env.Letters.DependsOn())
}

func (o *finishOp) finishStored(seq uint64) *jsapi.Error {
	q := o.queue
	if err := o.checkResult(); err != nil {
		return err
	}
	q.ending = &o.jobOp // Ended replaces its info
	q.env.Index.Finish(seq, o.result, o.byHand)
	q.ending = nil
	return nil
}
