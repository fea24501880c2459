package engine

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/streamcopy"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// finishCreate continues the creation of a reserved stream where the last leader stopped. The steps are: store the
// description, subscribe, mark the directory row as live, and reply.
func (e *Engine) finishCreate(st *stream) {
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
	if streamcopy.IsRestore(&st.Row) {
		st.continueRestore(&cfg)
		return
	}
	if e.loadStream(st) { // an earlier leader stored it
		e.activateStream(st)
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
	// No message of the stream is older than Created.
	d := plan.StreamDescription{Account: o.st.Row.Account, Config: o.cfg, Created: time.Unix(0, p.Now()).UTC()}
	p.Create(o.st.Row.ID, d.Encode(), max(o.cfg.FirstSeq, 1))
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *createOp) Done(*plan.Planner) {
	if o.st.e.loadStream(o.st) {
		o.st.e.activateStream(o.st)
	}
}

// Fail implements plan.Op.
func (o *createOp) Fail(bool) {} // the next leader finds the reservation

// activateStream subscribes to the subjects of a stored stream, marks its row as live, and replies to the create.
func (e *Engine) activateStream(st *stream) {
	row := st.Row
	// The stream may have been reserved by an earlier release, or under other limits.
	if err := e.mgr.Rules.CheckSubjects(row.Subjects...); err != nil {
		e.tasks.Go(func() { e.abortCreate(st, row, jsapi.ErrInvalidConfig(err.Error())) })
		return
	}
	before := st.account.Conn.Status()
	if err := st.subscribe(); err != nil {
		e.retryStepLater(st, "cannot subscribe to the subjects of a new stream", err)
		return
	}
	mgr, ctx := e.mgr, e.ctx
	acct := st.account
	info := st.view().Info(e.Wall())
	info.Domain, info.Cluster = "", metaapi.Clustered(info.Cluster)
	mgr.Scope.Go(func() {
		if err := acct.Conn.Flush(ctx); err != nil {
			e.retryStepLater(st, "cannot flush the subscriptions of a new stream", err)
			return
		}
		if now := acct.Conn.Status(); now.Rejections != before.Rejections {
			e.abortCreate(st, row, jsapi.WithText(jsapi.CodeInsufficientResources,
				"the server rejected a subscription of the stream: "+now.Rejection))
			return
		}
		err := mgr.clearRequest(row, func(r *record.StreamRow) (*record.StreamRow, error) {
			next := *r
			if r.Phase == record.StreamCreating {
				next.Phase, next.Request = record.StreamLive, nil
				describeMirror(&next, &info.Config)
			}
			return &next, nil
		})
		if err != nil {
			e.retryStepLater(st, "cannot activate a new stream", err)
			return
		}
		mgr.Clock.RowCall(acct, &row, jsapi.VerbStreamCreate).Answer(jsapi.StreamCreateResponse{
			Response: jsapi.NewResponse(jsapi.VerbStreamCreate), StreamInfo: info, DidCreate: true,
		})
		acct.Advise(jsapi.SubjectStreamCreated+row.Name, &jsapi.StreamActionAdvisory{
			Event: leader.Event(jsapi.AdvisoryStreamAction), Stream: row.Name, Action: jsapi.ActionCreated,
		})
		if info.Cluster != nil && info.Config.Replicas > 1 {
			adviseElected(acct, info.Cluster, row.Name, "")
		}
		e.events.push(event{kind: evRun, fn: func(e *Engine) { e.endStep(st) }})
	})
}

// abortCreate deletes a stream that cannot go live, and replies when its name and subjects are free again. It waits, so
// it must not run on the engine goroutine.
func (e *Engine) abortCreate(st *stream, row record.StreamRow, why *jsapi.Error) {
	mgr := e.mgr
	err := mgr.Dir.Change(e.ctx, row, func(r *record.StreamRow) (*record.StreamRow, error) {
		next := *r
		next.Phase, next.Request = record.StreamDeleting, nil
		return &next, nil
	})
	if err != nil {
		e.retryStepLater(st, "cannot cancel the creation of a stream", err)
		return
	}
	e.Log.Warn("cannot create a stream; releasing its name and subjects", zap.String("stream", row.Name), zap.Error(why))
	e.events.push(event{kind: evRun, fn: func(e *Engine) { e.endStep(st) }})
	for e.ctx.Err() == nil {
		changed := mgr.Meta.Changed()
		if now, _ := mgr.Dir.Row(row.Account, row.Name); now.ID != row.ID {
			break
		}
		select {
		case <-changed:
		case <-e.ctx.Done(): // the next leader finishes the deletion
		}
	}
	mgr.Clock.RowCall(st.account, &row, jsapi.VerbStreamCreate).Error(why)
}

// deleteStream marks the directory row as deleting and stores the request in it. finishDelete does the rest, on this
// leader or the next.
func (e *Engine) deleteStream(st *stream, c *request.Call, ac *api.Call) {
	if bad := ac.Empty(); bad != nil {
		ac.Error(bad)
		return
	}
	size := len(ac.Body) + plan.EventOverhead
	if !e.Planner.Admit(size) {
		ac.Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return
	}
	ac.Fence = nil
	mgr, ctx := e.mgr, e.ctx
	row := st.Row
	st.deleting = append(st.deleting, c)
	st.deletingBytes += size
	e.tasks.Go(func() {
		err := mgr.Dir.Change(ctx, row, func(r *record.StreamRow) (*record.StreamRow, error) {
			next := *r
			if r.Phase != record.StreamDeleting {
				next.Phase = record.StreamDeleting
				next.Request = &record.Request{
					Subject: c.Msg.Subject, Reply: c.Msg.Reply,
					Deadline: mgr.Clock.Deadline(time.Now()),
				}
			}
			return &next, nil
		})
		if err == nil || errors.Is(err, record.ErrNotFound) {
			return // removeRow replies
		}
		e.Log.Warn("cannot delete a stream", zap.String("stream", row.Name), zap.Error(err))
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		e.events.push(event{kind: evRun, fn: func(e *Engine) {
			st.deleting = slices.DeleteFunc(st.deleting, func(o *request.Call) bool { return o == c })
			st.deletingBytes -= size
			e.Planner.Release(size)
		}})
	})
}

// finishDelete removes a stream whose row is marked as deleting.
func (e *Engine) finishDelete(st *stream) {
	if st.busy {
		return
	}
	st.busy = true
	st.unsubscribe()
	st.sources.Delete()
	st.deletedConsumers = st.consumers.Names()
	st.queue.Delete()
	st.consumers.End()
	st.Submit(&deleteOp{st: st})
}

// deleteOp removes a stream from its group.
type deleteOp struct {
	plan.OpBase
	st *stream
}

// Plan implements plan.Op.
func (o *deleteOp) Plan(p *plan.Planner) uint64 {
	o.st.Gone = true
	s := o.st.Plan()
	if s == nil {
		return 0
	}
	s.Delete()
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *deleteOp) Done(*plan.Planner) { o.st.e.removeRow(o.st) }

// Fail implements plan.Op.
func (o *deleteOp) Fail(bool) {} // the next leader finds the row

// removeRow removes the directory row of a stream that its group has deleted, and replies to the delete requests.
func (e *Engine) removeRow(st *stream) {
	row, mgr := st.Row, e.mgr
	calls, names := slices.Clone(st.deleting), st.deletedConsumers
	st.reportSize(nil)
	e.Planner.Forget(row.ID)
	e.Planner.Release(st.deletingBytes)
	st.deletingBytes = 0
	mgr.Scope.Go(func() {
		err := mgr.clearRequest(row, func(*record.StreamRow) (*record.StreamRow, error) { return nil, nil })
		if err != nil && !errors.Is(err, record.ErrNotFound) {
			e.retryStepLater(st, "cannot remove a deleted stream from the directory", err)
			return
		}
		asked := []*api.Call{}
		for _, c := range calls {
			asked = append(asked, c.API())
		}
		if r := row.Request; r != nil && !slices.ContainsFunc(calls, func(c *request.Call) bool {
			return c.Msg.Reply == r.Reply
		}) {
			asked = append(asked, mgr.Clock.RowCall(st.account, &row, jsapi.VerbStreamDelete))
		}
		for _, ac := range asked {
			ac.Answer(jsapi.SuccessResponse{Response: jsapi.NewResponse(jsapi.VerbStreamDelete), Success: true})
		}
		for _, name := range names {
			st.account.Advise(jsapi.SubjectConsumerDeleted+row.Name+"."+name, &jsapi.ConsumerActionAdvisory{
				Event: leader.Event(jsapi.AdvisoryConsumerAction), Stream: row.Name, Consumer: name,
				Action: jsapi.ActionDeleted,
			})
		}
		st.account.Advise(jsapi.SubjectStreamDeleted+row.Name, &jsapi.StreamActionAdvisory{
			Event: leader.Event(jsapi.AdvisoryStreamAction), Stream: row.Name, Action: jsapi.ActionDeleted,
		})
	})
}
