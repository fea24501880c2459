package control

import (
	"crypto/sha256"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (q *Queue) signalJob(call *api.Call) *jsapi.Error {
	var req jsapi.JobSignalRequest
	if err := jsapi.DecodeStrict(call.Body, &req); err != nil {
		return err
	}
	if len(req.Value) > jsapi.MaxJobValue {
		return badRequest(`"value" has %d bytes: use at most %d, or send a reference`, len(req.Value), jsapi.MaxJobValue)
	}
	if req.Ask != "" {
		return q.answerAsk(call, &req)
	}
	switch err := q.checkRef(call.Req.Verb, &req.JobRef); {
	case err != nil:
		return err
	case req.Topic != "" || req.MessageID != "":
		if err := q.checkMessage(&req); err != nil {
			return err
		}
	case !steps.ValidName(req.Name):
		return badRequest(`invalid "name" %.64q: use 1 to %d bytes without spaces or control characters`,
			req.Name, steps.MaxName)
	}
	op := jobOp{queue: q, call: call, ref: req.JobRef, shownSignal: &req.Name}
	q.stream.SubmitCall(&signalOp{jobOp: op, req: req}, call)
	return nil
}

func (q *Queue) checkMessage(req *jsapi.JobSignalRequest) *jsapi.Error {
	switch {
	case req.Name != "":
		return badRequest(`send either a signal with "name", or a message with "topic" and "message_id"`)
	case !steps.ValidName(req.Topic):
		return badRequest(`invalid "topic" %.64q: use 1 to %d bytes without spaces or control characters`,
			req.Topic, steps.MaxName)
	case len(req.MessageID) > maxName:
		return badRequest(`"message_id" has %d bytes: use at most %d`, len(req.MessageID), maxName)
	case !q.env.History.On():
		return badRequest(`a message needs a queue with history: set the queue's metadata %s`, jsapi.MetaHistory)
	}
	return nil
}

// signalOp is JOB.SIGNAL. The first value of a name or of a message ID stays. After the job has ended, only a repeat
// succeeds, which its record recognizes by the message ID or by hdrRequestID.
type signalOp struct {
	jobOp
	req jsapi.JobSignalRequest
	// Result of Plan.
	duplicate bool
}

// Plan implements plan.Op.
func (o *signalOp) Plan(*plan.Planner) uint64 {
	if m := o.lookupJob(); o.err == nil {
		o.err = o.storeSignal(m)
	}
	return o.queue.env.History.DependsOn()
}

// storeSignal gives the signal or message to the job that info describes. m is nil if the job has ended.
func (o *signalOp) storeSignal(m *record.Message) *jsapi.Error {
	q, info := o.queue, o.info
	req := &o.req
	o.duplicate = o.hasSeen(m, o.requestID(wasIgnored))
	if o.duplicate || o.hasSeen(m, o.requestID(tookEffect)) {
		return nil
	}
	if req.Topic != "" {
		o.duplicate = o.hasSeen(m, req.MessageID)
	} else {
		o.duplicate = o.hasSignal(m)
	}
	switch {
	case o.duplicate:
		if req.Topic == "" && m != nil { // a repeated message is recognized by its own ID
			o.rememberIfSpace(m, wasIgnored)
		}
		return nil
	case m == nil:
		return badRequest("job %d has ended as %s, so it takes no signal or message", info.Seq, info.State)
	case info.State == jsapi.JobSchedule:
		return badRequest("message %d is a schedule: send the signal to one of its jobs", info.Seq)
	case q.stream.Config().Sealed:
		return jsapi.NewError(jsapi.CodeStreamSealed)
	}
	if err := q.env.Index.Admit(m.Seq, req); err != nil {
		return err
	}
	var err error
	if req.Topic != "" {
		err = q.env.Index.Send(m, req.Topic, req.MessageID, req.Value)
	} else {
		err = q.env.Index.Signal(m, steps.Signal{Name: req.Name, Value: req.Value, Once: o.senderID()})
	}
	if err != nil {
		return badRequest("%v", err)
	}
	if id := o.requestID(tookEffect); id != "" {
		q.env.Index.Remember(m.Seq, id)
	}
	o.info = o.describeInDetail(m)
	return nil
}

// hasSignal reports whether the job has the request's signal, or has consumed one of the same sender.
func (o *signalOp) hasSignal(m *record.Message) bool {
	_, stored := o.queue.env.Steps.Value(o.info.Seq, o.req.Name)
	return (stored && m != nil) || o.hasSeen(m, o.senderID())
}

// senderID returns the ID under which the job remembers the request's jsapi.HdrJobSender, or "".
func (o *signalOp) senderID() string {
	sender := jobs.HeaderValue(o.call.Header, jsapi.HdrJobSender)
	if len(sender) == 0 {
		return ""
	}
	digest := sha256.Sum256(sender)
	return fmt.Sprintf("\x00once %x", digest[:12])
}

// Done implements plan.Op.
func (o *signalOp) Done(*plan.Planner) {
	if o.err != nil {
		o.call.Error(o.err)
		return
	}
	o.call.Answer(jsapi.JobSignalResponse{
		Response: jsapi.NewResponse(o.call.Req.Verb), JobInfo: o.info, Duplicate: o.duplicate,
	})
}
