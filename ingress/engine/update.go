package engine

import (
	"encoding/json"
	"reflect"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// updateStream serves STREAM.UPDATE of a live stream.
//
// A change of subjects or of the mirror goes through the directory in three steps: the row reserves the old and the new
// subjects and stores the request, the group applies the update, and the row releases the old subjects. After a crash the
// next leader finishes it. Under a byte quota every update takes this path, because the directory checks
// reservations.
func (e *Engine) updateStream(st *stream, c *request.Call, ac *api.Call) {
	limits, account := e.mgr.Quota.Limits(), st.Row.Account
	cfg, bad := e.mgr.Rules.PrepareUpdate(ac, &st.Row, st.configToUpdate(ac))
	if bad == nil {
		bad = limits.CheckMaxConsumers(account, cfg)
	}
	if bad == nil {
		bad = jsapi.CheckConsumerLimits(st.Config(), cfg, st.consumers.Configs())
	}
	if bad == nil {
		bad = st.consumers.CheckSubjects(cfg.Subjects)
	}
	if bad == nil {
		e.loadHistory(st, cfg)
	}
	switch {
	case bad != nil:
		st.SubmitCall(&rejectOp{st: st, ac: ac, err: bad}, ac)
	case st.Row.Request == nil && slices.Equal(st.Row.Subjects, cfg.Subjects) && !limits.BoundsBytes(account) &&
		!changesMirror(st.Row, cfg):
		st.SubmitCall(&updateOp{st: st, cfg: cfg, ac: ac}, ac)
	default:
		row := st.Row
		e.runCallInBackground(ac, func() { e.mgr.MetaAPI.ReserveUpdate(e.ctx, row, cfg, c, ac) })
	}
}

// rejectOp replies with an error once the planned state that caused it is applied.
type rejectOp struct {
	plan.OpBase
	st  *stream
	ac  *api.Call
	err *jsapi.Error
}

// Plan implements plan.Op.
func (o *rejectOp) Plan(*plan.Planner) uint64 { return o.st.DependsOn() }

// Done implements plan.Op.
func (o *rejectOp) Done(*plan.Planner) { o.ac.Error(o.err) }

// Fail implements plan.Op.
func (o *rejectOp) Fail(bool) { o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }

// finishUpdate applies the update that is stored in a stream's directory row.
func (e *Engine) finishUpdate(st *stream) {
	if st.busy {
		return
	}
	st.busy = true
	var cfg jsapi.StreamConfig
	if err := json.Unmarshal(st.Row.Request.Body, &cfg); err != nil {
		e.retryStepLater(st, "cannot read a stream update from the directory", err)
		return
	}
	e.loadHistory(st, &cfg)
	call := e.mgr.Clock.StoredCall(st.account, st.Row.Name, jsapi.VerbStreamUpdate, st.Row.Request)
	call.Target = trailTarget(st, "")
	st.Submit(&updateOp{st: st, cfg: &cfg, ac: call.API(), reserved: true})
}

// updateOp stores a new configuration and starts to enforce its lowered limits.
type updateOp struct {
	plan.OpBase
	st       *stream
	cfg      *jsapi.StreamConfig
	ac       *api.Call
	reserved bool // the update is stored in the directory row, which must be released afterwards
	// The results of Plan.
	d    *plan.StreamDescription
	rest func() // enforces the remaining limits
	err  *jsapi.Error
}

// Plan implements plan.Op.
func (o *updateOp) Plan(p *plan.Planner) uint64 {
	st := o.st
	s := st.Plan()
	o.err, o.rest = nil, nil
	if s == nil || st.Gone {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.d = &plan.StreamDescription{
		Account: st.Row.Account, Config: o.cfg, Created: st.Created, IDsExpired: st.Target.IDsExpired,
		Import: st.Target.Import, Skipped: s.Skipped, FirstID: st.FirstID, Rewind: st.Target.Lineage.Rewind,
	}
	if old := st.Config().Duplicates; o.cfg.Duplicates > old {
		o.d.IDsExpired = max(o.d.IDsExpired, p.Now()-int64(old))
	}
	retention := st.Config().Retention
	st.useDescription(o.d)
	s.Describe(o.d.Encode())
	if o.cfg.Retention != retention {
		st.consumers.RetentionChanged()
	}
	o.rest = st.tasks.ApplyLimits(s)
	return st.Changed(st.e.Planner)
}

// Done implements plan.Op.
func (o *updateOp) Done(*plan.Planner) {
	e, st := o.st.e, o.st
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	st.applied = o.d
	st.tasks.Updated()
	st.syncSources()
	if o.rest != nil {
		o.rest()
	}
	if st.Plan() == nil { // its deletion was planned in the meantime
		o.ac.Error(jsapi.NewError(jsapi.CodeStreamNotFound))
		return
	}
	info := st.view().Info(e.Wall())
	info.Cluster = metaapi.Clustered(info.Cluster)
	if !o.reserved {
		answerUpdate(st.account, o.ac, info)
		return
	}
	if err := st.resubscribe(); err != nil {
		e.retryStepLater(st, "cannot subscribe to the subjects of an updated stream", err)
		return
	}
	row := st.Row
	e.mgr.Scope.Go(func() { e.releaseUpdate(st, row, o.ac, info) })
}

// Fail implements plan.Op.
func (o *updateOp) Fail(bool) {
	if !o.reserved { // otherwise the leader that finishes the update replies
		o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
	}
}

// resubscribe updates a stream's subscriptions after an applied update.
func (st *stream) resubscribe() error {
	if st.e.streams[st.Row.ID] != st || st.Row.Phase != record.StreamLive {
		return nil // the stream is deleted or being deleted
	}
	return st.subscribe()
}

// releaseUpdate releases the subjects that an applied update dropped, and replies. It first waits until the hub has
// processed the unsubscribes: another stream may take those subjects, and both would store and acknowledge a message.
func (e *Engine) releaseUpdate(st *stream, row record.StreamRow, ac *api.Call, info *jsapi.StreamInfo) {
	if err := st.account.Conn.Flush(e.ctx); err != nil {
		e.retryStepLater(st, "cannot flush the subscriptions of an updated stream", err)
		return
	}
	err := e.mgr.clearRequest(row, func(r *record.StreamRow) (*record.StreamRow, error) {
		next := *r
		if next.Phase == record.StreamLive && reflect.DeepEqual(r.Request, row.Request) {
			next.Subjects, next.Request = info.Config.Subjects, nil
			describeMirror(&next, &info.Config)
		}
		return &next, nil
	})
	if err != nil {
		e.retryStepLater(st, "cannot release the old subjects of an updated stream", err)
		return
	}
	e.events.push(event{kind: evRun, fn: func(e *Engine) { e.endStep(st) }})
	answerUpdate(st.account, ac, info)
}

func answerUpdate(a *accounts.Account, ac *api.Call, info *jsapi.StreamInfo) {
	ac.Answer(jsapi.StreamUpdateResponse{Response: jsapi.NewResponse(ac.Req.Verb), StreamInfo: info})
	name := info.Config.Name
	a.Advise(jsapi.SubjectStreamUpdated+name, &jsapi.StreamActionAdvisory{
		Event: leader.Event(jsapi.AdvisoryStreamAction), Stream: name, Action: jsapi.ActionModified,
	})
}
