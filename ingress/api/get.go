package api

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Get replies to a STREAM.MSG.GET from the applied state.
func Get(c *Call, s *plan.Stream) {
	var req jsapi.MsgGetRequest
	if len(c.Body) == 0 {
		c.Error(jsapi.NewError(jsapi.CodeBadRequest))
		return
	}
	if e := jsapi.DecodeStrict(c.Body, &req); e != nil {
		c.Error(e)
		return
	}
	if !isValidGet(&req) {
		c.Error(jsapi.NewError(jsapi.CodeBadRequest))
		return
	}
	var m *record.Message
	c.Read(s, func(s *plan.Stream) { m = Find(s, &req) }, func() { replyToGet(c, &req, m) })
}

func replyToGet(c *Call, req *jsapi.MsgGetRequest, m *record.Message) {
	if m == nil {
		c.Error(jsapi.NewError(jsapi.CodeNoMessageFound))
		return
	}
	out := &jsapi.StoredMsg{Subject: m.Subject, Sequence: m.Seq, Data: m.Payload, Time: utcTime(m.Time)}
	if !req.NoHeaders {
		out.Header = m.Header
	}
	if req.MaxData > 0 && len(m.Payload) > int(req.MaxData) {
		out.Data, out.Size = m.Payload[:req.MaxData], len(m.Payload)
	}
	c.Answer(jsapi.MsgGetResponse{Response: jsapi.NewResponse(c.Req.Verb), Message: out})
}

// isValidGet reports whether a request selects one message, by a combination of fields that JetStream accepts.
func isValidGet(r *jsapi.MsgGetRequest) bool {
	bySeq := r.Seq > 0
	byLast := r.LastFor != ""
	byNext := r.NextFor != ""
	byTime := r.StartTime != nil
	switch {
	case !bySeq && !byLast && !byNext && !byTime,
		bySeq && byLast, bySeq && byTime, byTime && byLast, byLast && byNext,
		r.Batch != 0, r.MaxBytes != 0:
		return false
	}
	return true
}

// Find returns the message that a request for a single message selects, or nil. It must run in a plan.Read.
func Find(s *plan.Stream, r *jsapi.MsgGetRequest) *record.Message {
	from := r.Seq
	switch {
	case r.LastFor != "":
		seq, _ := s.AppliedLast(r.LastFor)
		if m := s.Get(seq); m != nil || jsapi.HasWildcards(r.LastFor) {
			return m
		}
		return s.CommittedLast(r.LastFor) // it may have been replaced a moment ago
	case r.StartTime != nil:
		seq, ok := s.AppliedAt(jsapi.UnixNano(*r.StartTime))
		if !ok {
			return nil
		}
		from = seq
	case r.NextFor == "":
		return s.Get(r.Seq)
	}
	if r.NextFor == "" {
		return s.Get(from)
	}
	return s.AppliedNext(max(from, 1), r.NextFor)
}
