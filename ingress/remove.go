package ingress

import (
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// deleteStream marks the row, which carries the request; finishDelete does the
// rest, under this leader or the next.
func (e *engine) deleteStream(st *stream, c *request.Call, ac *api.Call) {
	if bad := ac.Empty(); bad != nil {
		ac.Error(bad)
		return
	}
	size := len(ac.Body) + leader.EventOverhead
	if !e.Planner.Admit(size) {
		ac.Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return
	}
	ac.Fence = nil
	row, srv, ctx := st.Row, e.srv, e.ctx
	st.deleting = append(st.deleting, c)
	st.held += size
	e.tasks.Go(func() {
		err := srv.dir.Change(ctx, row, func(r *record.StreamRow) (*record.StreamRow, error) {
			next := *r
			if r.Phase != record.StreamDeleting {
				next.Phase = record.StreamDeleting
				next.Request = &record.Request{
					Subject: c.Msg.Subject, Reply: c.Msg.Reply,
					Deadline: srv.clock.Deadline(time.Now()),
				}
			}
			return &next, nil
		})
		if err == nil || errors.Is(err, record.ErrNotFound) {
			return // answered when it is gone
		}
		e.Log.Warn("cannot delete a stream", zap.String("stream", row.Name), zap.Error(err))
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		e.q.push(event{kind: evRun, fn: func(e *engine) {
			st.deleting = slices.DeleteFunc(st.deleting, func(o *request.Call) bool { return o == c })
			st.held -= size
			e.Planner.Release(size)
		}})
	})
}

// finishDelete removes a stream whose row is in phase deleting.
func (e *engine) finishDelete(st *stream) {
	if st.busy {
		return
	}
	st.busy = true
	st.unsubscribe()
	st.lastNames = st.consumers.Names()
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
	return p.Tick()
}

// Done implements plan.Op.
func (o *deleteOp) Done(*plan.Planner) { o.st.e.removeRow(o.st) }

// Fail implements plan.Op.
func (o *deleteOp) Fail(bool) {} // the next leader finds the row

// removeRow removes the row of a stream that its group does not hold any more, and answers.
func (e *engine) removeRow(st *stream) {
	row, srv, ctx := st.Row, e.srv, e.ctx
	calls, names := slices.Clone(st.deleting), st.lastNames
	st.meter(nil)
	e.Planner.Forget(row.ID)
	e.Planner.Release(st.held)
	st.held = 0
	e.tasks.Go(func() {
		err := srv.dir.Change(ctx, row, func(*record.StreamRow) (*record.StreamRow, error) { return nil, nil })
		if err != nil && !errors.Is(err, record.ErrNotFound) {
			e.failed(st, "cannot remove a deleted stream from the directory", err)
			return
		}
		asked := []*api.Call{}
		for _, c := range calls {
			asked = append(asked, c.API())
		}
		if r := row.Request; r != nil && !slices.ContainsFunc(calls, func(c *request.Call) bool {
			return c.Msg.Reply == r.Reply
		}) {
			asked = append(asked, srv.clock.RowCall(st.acct, &row, jsapi.VerbStreamDelete))
		}
		for _, ac := range asked {
			ac.Answer(jsapi.SuccessResponse{Response: jsapi.NewResponse(jsapi.VerbStreamDelete), Success: true})
		}
		for _, name := range names {
			st.acct.Advise(jsapi.SubjectConsumerDeleted+row.Name+"."+name, &jsapi.ConsumerActionAdvisory{
				Event: leader.Event(jsapi.AdvisoryConsumerAction), Stream: row.Name, Consumer: name,
				Action: jsapi.ActionDeleted,
			})
		}
		st.acct.Advise(jsapi.SubjectStreamDeleted+row.Name, &jsapi.StreamActionAdvisory{
			Event: leader.Event(jsapi.AdvisoryStreamAction), Stream: row.Name, Action: jsapi.ActionDeleted,
		})
	})
}
