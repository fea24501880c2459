package api

import (
	"errors"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Read runs a query whose cost may grow with the stream (see plan.Read) and then calls done on the engine's goroutine.
// If the query cannot be run, it replies with an error instead.
func (c *Call) Read(s *plan.Stream, run func(*plan.Stream), done func()) {
	s.Read(&plan.Read{Run: run, Done: c.unlessFailed(done), Optional: true})
}

// AnswerFrom is Read for a call whose response is the result of the query. A large one is encoded off the engine's
// goroutine, too.
func (c *Call) AnswerFrom(s *plan.Stream, query func(*plan.Stream) any) {
	var response any
	s.Read(&plan.Read{
		Run: func(s *plan.Stream) { response = query(s) }, Finish: func() { c.Answer(response) },
		Done: c.unlessFailed(func() {}), Optional: true,
	})
}

// AfterReads is Read for a call that waits for the queries of the stream that are queued now.
func (c *Call) AfterReads(s *plan.Stream, done func()) { s.AfterReads(c.unlessFailed(done)) }

// unlessFailed returns a read's callback, which calls done if the read has succeeded, and otherwise ends the call.
func (c *Call) unlessFailed(done func()) func(error) {
	return func(err error) {
		switch {
		case err == nil:
			done()
		case errors.Is(err, plan.ErrBusy):
			c.Error(jsapi.WithText(jsapi.CodeStreamTooManyRequests, err.Error()+"; retry later"))
		default:
			c.Abandon()
		}
	}
}
