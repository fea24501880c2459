package control

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (q *Queue) forgetStep(call *api.Call) *jsapi.Error {
	var req jsapi.JobForgetRequest
	if err := q.decodeJobRequest(call, &req, &req.JobRef); err != nil {
		return err
	}
	if req.Step == "" || len(req.Step) > journal.MaxName {
		return badRequest(`invalid "step" %.64q: use the name of a step, of 1 to %d bytes`, req.Step, journal.MaxName)
	}
	q.stream.SubmitCall(&forgetOp{jobOp: jobOp{queue: q, call: call, ref: req.JobRef}, step: req.Step}, call)
	return nil
}

// forgetOp is JOB.FORGET.
type forgetOp struct {
	jobOp
	step string
}

// Plan implements plan.Op.
func (o *forgetOp) Plan(*plan.Planner) uint64 { return o.planOnce(o.appendEntry) }

// appendEntry adds the entry that forgets the step to the job's journal. m is nil if the job has ended.
func (o *forgetOp) appendEntry(m *record.Message) *jsapi.Error {
	q, info := o.queue, o.info
	switch {
	case info.State == jsapi.JobDead:
		return badRequest(`job %d is dead: redrive it with "forget" to repeat a step`, info.Seq)
	case m == nil:
		return badRequest("job %d has ended as %s: publish it again", info.Seq, info.State)
	case info.State == jsapi.JobRunning:
		return badRequest("job %d is running: try again when it waits", info.Seq)
	case info.Journal == nil:
		return badRequest("job %d has no journal: only the saved step of a workflow can be forgotten", info.Seq)
	case q.stream.Config().Sealed:
		return jsapi.NewError(jsapi.CodeStreamSealed)
	}
	q.env.Index.Forget(m, o.step)
	return nil
}
