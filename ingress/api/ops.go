package api

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// op is the common part of the planner operations that serve a Call.
type op struct {
	plan.OpBase
	call *Call
	err  *jsapi.Error // set by Plan, and sent by Done
}

// Base implements plan.Op.
func (o *op) Base() *plan.OpBase { return &o.OpBase }

// Fail implements plan.Op.
func (o *op) Fail(bool) { o.call.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }

// planRejection records the error that Done will send, and returns the result of Plan. If the error depends on the planned
// state of the stream s, the reply waits until that state is applied. If s is nil, it is sent at once.
func (o *op) planRejection(s *plan.Stream, e *jsapi.Error) uint64 {
	o.err = e
	if s == nil {
		return 0
	}
	return s.Rests()
}

// Lookup returns the planned state and the configuration of an operation's stream. The stream is nil if it was deleted.
type Lookup func() (*plan.Stream, *jsapi.StreamConfig)

// MsgDelete is the operation of a STREAM.MSG.DELETE.
type MsgDelete struct {
	op
	lookup Lookup
	req    jsapi.MsgDeleteRequest
}

// NewMsgDelete returns the operation of a call. If the request is malformed, it replies with an error and returns nil.
func NewMsgDelete(c *Call, find Lookup) *MsgDelete {
	o := &MsgDelete{op: op{call: c}, lookup: find}
	if len(c.Body) == 0 {
		c.Error(jsapi.NewError(jsapi.CodeBadRequest))
		return nil
	}
	if e := jsapi.DecodeStrict(c.Body, &o.req); e != nil {
		c.Error(e)
		return nil
	}
	return o
}

// Plan implements plan.Op. If the message does not exist, it chooses the error that JetStream gives in the same case.
func (o *MsgDelete) Plan(p *plan.Planner) uint64 {
	s, cfg := o.lookup()
	o.err = nil
	switch {
	case s == nil:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamNotFound))
	case cfg.Sealed:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamSealed))
	case cfg.DenyDelete:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamMsgDeleteFailed, "message delete not permitted"))
	}
	if s.Remove(o.req.Seq) {
		return p.OpenEnvelope()
	}
	state := s.State()
	inRange := state.Messages > 0 && o.req.Seq >= state.FirstSeq && o.req.Seq <= state.LastSeq
	switch {
	case cfg.Storage == jsapi.MemoryStorage, inRange:
		return o.planRejection(s, jsapi.NewError(jsapi.CodeSequenceNotFound, o.req.Seq))
	case o.req.Seq > state.LastSeq:
		return o.planRejection(s, jsapi.NewError(jsapi.CodeStreamMsgDeleteFailed, "stream store EOF"))
	}
	return o.planRejection(s, jsapi.NewError(jsapi.CodeStreamMsgDeleteFailed, "no message found"))
}

// Done implements plan.Op.
func (o *MsgDelete) Done(*plan.Planner) {
	if o.err != nil {
		o.call.Error(o.err)
		return
	}
	o.call.Answer(jsapi.SuccessResponse{Response: jsapi.NewResponse(o.call.Req.Verb), Success: true})
}
