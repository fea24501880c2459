package engine

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// rejectPublishes returns the error that every publish to a stream gets, or nil if the stream accepts publishes.
func rejectPublishes(cfg *jsapi.StreamConfig) *jsapi.Error {
	const text = "a %s stream (%s) accepts no publishes; publish to its job queue %q"
	if queue := cfg.DeadLetterFor(); queue != "" {
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(text, "dead-letter", jsapi.MetaDeadLetterFor, queue))
	}
	if queue := cfg.HistoryFor(); queue != "" {
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(text, "history", jsapi.MetaHistoryFor, queue))
	}
	return nil
}

func (e *Engine) redriveDeadLetters(st *stream, c *request.Call, ac *api.Call) {
	if st.queue == nil {
		ac.Error(deadletter.ErrNotAQueue(st.Config()))
		return
	}
	if !e.deferForDeadLetters(st, c) {
		st.queue.DeadLetters().Redrive(ac, c.Msg.Reply, e.mgr.Clock.Deadline(c.At))
	}
}

// deferForDeadLetters reports whether a request about a job queue must wait until its dead-letter stream has loaded.
func (e *Engine) deferForDeadLetters(st *stream, c *request.Call) bool {
	e.syncDirectory() // the dead-letter stream may have just been created
	target := e.findSibling(&st.Stream, st.queue.DeadLetters().TargetName())
	return target != nil && e.deferUntilLoaded(target, &event{kind: evAPI, call: c})
}

func (st *stream) resumeRedrive(cursor []byte) error {
	return st.queue.DeadLetters().Resume(cursor, func(r *record.Request) *api.Call {
		return st.e.mgr.Clock.LateCall(st.account, st.Row.Name, jsapi.VerbStreamRedrive, r)
	})
}

// findSibling returns a live stream of this group and of st's account, or nil. It may not have loaded.
func (e *Engine) findSibling(st *leader.Stream, name string) *stream {
	other := e.byName[directory.Key{Account: st.Row.Account, Name: name}]
	if other == nil || other.Gone || other.Row.Phase != record.StreamLive {
		return nil
	}
	return other
}

// siblings implements deadletter.Streams.
type siblings struct{ e *Engine }

func (s siblings) Load(queue *leader.Stream, name string) (loading bool) {
	other := s.e.findSibling(queue, name)
	return other != nil && !s.e.loadStream(other) && other.loading != nil
}

func (s siblings) Find(queue *leader.Stream, name string) (st *leader.Stream, exists bool) {
	if other := s.e.findSibling(queue, name); other != nil && other.loaded && other.Plan() != nil {
		return &other.Stream, true
	}
	row, version := s.e.mgr.Dir.Row(queue.Row.Account, name)
	return nil, version != 0 && row.Group != s.e.group
}

func (s siblings) Plan(queue *leader.Stream, name string) *plan.Stream {
	if other := s.e.findSibling(queue, name); other != nil {
		return other.Plan()
	}
	return nil
}
