package control

import (
	"fmt"
	"net/http"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// answerAsk handles a JOB.SIGNAL with "ask".
func (q *Queue) answerAsk(call *api.Call, req *jsapi.JobSignalRequest) *jsapi.Error {
	seq := jsapi.AskSeq(req.Ask)
	switch {
	case seq == 0:
		return badRequest(`invalid "ask" %.100q: use the ID of an ask, as JOB.LIST shows it with the view "asks"`, req.Ask)
	case req.JobRef != (jsapi.JobRef{Tenant: req.Tenant}) || req.Name+req.Topic+req.MessageID != "":
		return badRequest(`"ask" names its job, and takes only "value" and "tenant"`)
	}
	ref := jsapi.JobRef{Seq: seq, Follow: true}
	q.stream.SubmitCall(&answerOp{jobOp: jobOp{queue: q, call: call, ref: ref, shownSignal: new("")}, req: *req}, call)
	return nil
}

// answerOp stores the first answer to an open ask.
type answerOp struct {
	jobOp
	req jsapi.JobSignalRequest
	// Result of Plan.
	duplicate bool
}

// Plan implements plan.Op. An ask whose job is unknown, or of another tenant, counts as closed.
func (o *answerOp) Plan(p *plan.Planner) uint64 {
	o.duplicate = false
	switch m := o.lookupJob(); {
	case jsapi.IsCode(o.err, jsapi.CodeStreamNotFound):
	case o.err != nil || !matchesIfSet(o.req.Tenant, o.info.Tenant):
		o.err = o.errClosed("its job is unknown")
	default:
		o.err = o.storeAnswer(m, p.Now())
	}
	return o.queue.env.History.DependsOn()
}

// storeAnswer gives the answer to the job that info describes. m is nil if the job has ended.
func (o *answerOp) storeAnswer(m *record.Message, now int64) *jsapi.Error {
	q, id := o.queue, o.req.Ask
	if o.hasSeen(m, o.requestID(tookEffect)) {
		return nil
	}
	if m == nil {
		o.duplicate = o.hasSeen(nil, mailbox.AnswerID(id))
	} else {
		o.duplicate = q.env.Journals.Mailbox(m.Seq).HasAnswer(id)
	}
	switch {
	case o.duplicate:
		return nil
	case m == nil || o.info.State.Final():
		return o.errClosed("its job is " + string(o.info.State))
	case !q.env.Journals.IsOpen(m.Seq, id, now):
		return o.errClosed("its job no longer waits for the answer")
	case q.stream.Config().Sealed:
		return jsapi.NewError(jsapi.CodeStreamSealed)
	}
	if err := q.env.Journals.CheckAnswer(m.Seq, id, o.req.Value); err != nil {
		return badRequest("%v", err)
	}
	if err := q.env.Index.Admit(m.Seq, &o.req); err != nil {
		return err
	}
	if err := q.env.Index.Answer(m, id, o.req.Value); err != nil {
		return badRequest("%v", err)
	}
	if request := o.requestID(tookEffect); request != "" {
		q.env.Index.Remember(m.Seq, request)
	}
	o.info = q.describeJob(q.planned(), m)
	return nil
}

func (o *answerOp) errClosed(cause string) *jsapi.Error {
	return &jsapi.Error{
		Code: http.StatusGone, ErrCode: jsapi.CodeBadRequest, Reason: jsapi.ReasonClosed,
		Description: fmt.Sprintf("the ask %s is closed: %s", o.req.Ask, cause),
	}
}

// Done implements plan.Op. The reply has none of the job's data, which the person who answers need not see.
func (o *answerOp) Done(*plan.Planner) {
	if o.err != nil {
		o.call.Error(o.err)
		return
	}
	o.call.Answer(jsapi.JobAnswerResponse{
		Response: jsapi.NewResponse(o.call.Req.Verb), Seq: o.info.Seq, State: o.info.State, Duplicate: o.duplicate,
	})
}
