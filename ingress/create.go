package ingress

import (
	"encoding/json"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// finishCreate brings a reserved stream to life: stored, applied, subscribed,
// live in the directory, answered. Whoever leads the group goes on where the last
// leader stopped.
func (e *engine) finishCreate(st *stream) {
	if st.busy {
		return
	}
	st.busy = true
	var cfg jsapi.StreamConfig
	if st.Row.Request == nil || json.Unmarshal(st.Row.Request.Body, &cfg) != nil {
		e.Log.Error("a reserved stream has no configuration; deleting it", zap.String("stream", st.Row.Name))
		st.Submit(&deleteOp{st: st})
		return
	}
	if e.load(st) { // a leader before this one stored it
		e.goLive(st)
		return
	}
	e.Submit(&createOp{st: st, cfg: &cfg})
}

// createOp stores a stream.
type createOp struct {
	plan.OpBase
	st  *stream
	cfg *jsapi.StreamConfig
}

// Plan implements plan.Op.
func (o *createOp) Plan(p *plan.Planner) uint64 {
	if s, err := p.Open(o.st.Row.ID); err == nil && s != nil {
		return s.Rests()
	}
	// No message of the stream is older: see [stream.older].
	d := plan.StreamDescription{Account: o.st.Row.Account, Config: o.cfg, Created: time.Unix(0, p.Now()).UTC()}
	p.Create(o.st.Row.ID, d.Encode(), max(o.cfg.FirstSeq, 1))
	return p.Tick()
}

// Done implements plan.Op.
func (o *createOp) Done(*plan.Planner) {
	if o.st.e.load(o.st) {
		o.st.e.goLive(o.st)
	}
}

// Fail implements plan.Op.
func (o *createOp) Fail(bool) {} // the next leader finds the reservation

// goLive subscribes a stored stream, makes its row live and answers its creation.
func (e *engine) goLive(st *stream) {
	row := st.Row
	if err := e.srv.rules.CheckSubjects(row.Subjects...); err != nil { // reserved by an earlier release, or under other limits
		e.tasks.Go(func() { e.abortCreate(st, row, jsapi.ErrInvalidConfig(err.Error())) })
		return
	}
	before, _ := st.acct.ConnStatus()
	if err := st.subscribe(); err != nil {
		e.failed(st, "cannot subscribe to the subjects of a new stream", err)
		return
	}
	srv, acct, ctx := e.srv, st.acct, e.ctx
	info := e.view(st).Info(e.Wall())
	info.Domain, info.Cluster = "", metaapi.Clustered(info.Cluster)
	e.tasks.Go(func() {
		if err := acct.Conn.Flush(ctx); err != nil {
			e.failed(st, "cannot flush the subscriptions of a new stream", err)
			return
		}
		if now, _ := acct.ConnStatus(); now.Rejections != before.Rejections {
			e.abortCreate(st, row, jsapi.WithText(jsapi.CodeInsufficientResources,
				"the server rejected a subscription of the stream: "+now.Rejection))
			return
		}
		err := srv.dir.Change(ctx, row, func(r *record.StreamRow) (*record.StreamRow, error) {
			next := *r
			next.Phase, next.Request = record.StreamLive, nil
			return &next, nil
		})
		if err != nil {
			e.failed(st, "cannot activate a new stream", err)
			return
		}
		srv.clock.RowCall(acct, &row, jsapi.VerbStreamCreate).Answer(jsapi.StreamCreateResponse{
			Response: jsapi.NewResponse(jsapi.VerbStreamCreate), StreamInfo: info, DidCreate: true,
		})
		acct.Advise(jsapi.SubjectStreamCreated+row.Name, &jsapi.StreamActionAdvisory{
			Event: leader.Event(jsapi.AdvisoryStreamAction), Stream: row.Name, Action: jsapi.ActionCreated,
		})
		e.q.push(event{kind: evRun, fn: func(e *engine) { e.settled(st) }})
	})
}

// abortCreate deletes a stream that cannot go live, and replies when its name and subjects are free again. It waits, so
// it must not run on the engine goroutine.
func (e *engine) abortCreate(st *stream, row record.StreamRow, why *jsapi.Error) {
	srv := e.srv
	err := srv.dir.Change(e.ctx, row, func(r *record.StreamRow) (*record.StreamRow, error) {
		next := *r
		next.Phase, next.Request = record.StreamDeleting, nil
		return &next, nil
	})
	if err != nil {
		e.failed(st, "cannot cancel the creation of a stream", err)
		return
	}
	e.Log.Warn("cannot create a stream; releasing its name and subjects", zap.String("stream", row.Name), zap.Error(why))
	e.q.push(event{kind: evRun, fn: func(e *engine) { e.settled(st) }})
	for e.ctx.Err() == nil {
		changed := srv.meta.Changed()
		if now, _ := srv.dir.Row(row.Account, row.Name); now.ID != row.ID {
			break
		}
		select {
		case <-changed:
		case <-e.ctx.Done(): // the next leader finishes the deletion
		}
	}
	srv.clock.RowCall(st.acct, &row, jsapi.VerbStreamCreate).Error(why)
}
