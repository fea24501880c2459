package engine

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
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

// deadLetters returns the dead-letter handling of a stream whose description is loaded.
func (st *stream) deadLetters() *deadletter.Queue {
	if st.dead == nil {
		st.dead = deadletter.New(&st.Stream, deadLetterEngine{st}, st.consumers)
	}
	return st.dead
}

func (st *stream) recallDeadLetter(ack *jsapi.AckReply, removed func(*record.Message), done func(jobs.Outcome)) {
	st.deadLetters().Recall(ack, removed, done)
}

// hasDeadLetter reports whether the dead-letter stream has a sequence. It does not load that stream.
func (st *stream) hasDeadLetter(seq uint64) bool {
	letters := st.e.findSibling(st, st.deadLetters().TargetName())
	if letters == nil {
		return false
	}
	s := letters.Plan()
	return s != nil && s.Planned(seq) != nil
}

func (e *Engine) redriveDeadLetters(st *stream, c *request.Call, ac *api.Call) {
	e.syncDirectory() // the dead-letter stream may have just been created
	q := st.deadLetters()
	target := e.findSibling(st, q.TargetName())
	if target != nil && e.deferUntilLoaded(target, &event{kind: evAPI, call: c}) {
		return
	}
	q.Redrive(ac, c.Msg.Reply, e.mgr.Clock.Deadline(c.At))
}

func (st *stream) resumeRedrive(cursor []byte) error {
	return st.deadLetters().Resume(cursor, func(r *record.Request) *api.Call {
		return st.e.mgr.Clock.LateCall(st.account, st.Row.Name, jsapi.VerbStreamRedrive, r)
	})
}

// findSibling returns a live stream of this group and of st's account, or nil. It may not have loaded.
func (e *Engine) findSibling(st *stream, name string) *stream {
	other := e.byName[directory.Key{Account: st.Row.Account, Name: name}]
	if other == nil || other.Gone || other.Row.Phase != record.StreamLive {
		return nil
	}
	return other
}

// deadLetterEngine implements deadletter.Engine for one job queue.
type deadLetterEngine struct{ st *stream }

func (d deadLetterEngine) DeadJobs(limit int) (dead []deadletter.Job) {
	for _, j := range d.st.consumers.DeadJobs(limit) {
		dead = append(dead, deadletter.Job{
			Consumer: j.Consumer, Seq: j.Seq, Deliveries: j.Deliveries, Reason: j.Reason, Detail: j.Detail,
		})
	}
	return dead
}

func (d deadLetterEngine) EndJob(job *deadletter.Job, letter uint64) {
	d.st.consumers.EndDeadJob(job.Seq, job.Reason, letter)
}

func (d deadLetterEngine) SetWaiting(reason string) { d.st.consumers.DeadWaitingFor = reason }

func (d deadLetterEngine) Load(name string) (loading bool) {
	other := d.st.e.findSibling(d.st, name)
	return other != nil && !d.st.e.loadStream(other) && other.loading != nil
}

func (d deadLetterEngine) Find(name string) (st *leader.Stream, exists bool) {
	e := d.st.e
	if other := e.findSibling(d.st, name); other != nil && other.loaded && other.Plan() != nil {
		return &other.Stream, true
	}
	row, version := e.mgr.Dir.Row(d.st.Row.Account, name)
	return nil, version != 0 && row.Group != e.group
}
