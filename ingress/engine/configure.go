package engine

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
)

// configureQueue serves JOB.CONFIGURE.
func (e *Engine) configureQueue(st *stream, ac *api.Call) {
	changes, bad := declare.DecodeChanges(ac.Body)
	if st.queue == nil {
		bad = declare.NotAQueue(st.Config())
	}
	if bad != nil {
		ac.Error(bad)
		return
	}
	e.syncDirectory() // the history may be new
	e.loadHistory(st, st.Config())
	st.SubmitCall(&configureOp{e: e, st: st, ac: ac, changes: changes}, ac)
}

// configureOp merges changes into the planned settings of a queue, its history and its consumers. It makes all of them in
// one envelope, or none.
type configureOp struct {
	plan.OpBase
	e       *Engine
	st      *stream
	ac      *api.Call
	changes *declare.Changes
	// The results of Plan.
	streams   []*updateOp
	consumers []consumer.Edit
	tenants   *jobqueue.TenantEdit
	limits    *jobqueue.LimitEdit
	lifted    bool
	err       *jsapi.Error
}

// Plan implements plan.Op.
func (o *configureOp) Plan(p *plan.Planner) (dependsOn uint64) {
	o.streams, o.lifted = nil, false
	o.err = o.prepare()
	if o.err != nil {
		return o.st.DependsOn()
	}
	for _, update := range o.streams {
		dependsOn = update.Plan(p)
	}
	for _, edit := range o.consumers {
		if edit.Plan(p) {
			o.lifted = true
		}
	}
	o.tenants.Plan()
	o.limits.Plan()
	return max(dependsOn, o.st.DependsOn())
}

func (o *configureOp) prepare() (bad *jsapi.Error) {
	queue := o.st
	if queue.Gone || queue.Plan() == nil {
		return jsapi.NewError(jsapi.CodeStreamNotFound)
	}
	o.consumers, bad = queue.consumers.PrepareEdits(o.changes)
	if bad == nil {
		o.tenants, bad = queue.queue.PrepareTenants(o.changes)
	}
	if bad == nil {
		o.limits, bad = queue.queue.PrepareLimits(o.changes)
	}
	if bad == nil && len(o.changes.Queue) > 0 {
		bad = o.prepareUpdate(queue, o.changes.Queue)
	}
	if bad != nil || len(o.changes.History) == 0 {
		return bad
	}
	history := o.e.findSibling(&queue.Stream, queue.Config().History())
	if history == nil || !history.loaded || history.Config().HistoryFor() != queue.Row.Name {
		return jsapi.WithText(jsapi.CodeBadRequest,
			fmt.Sprintf(`the queue has no history: add one with "holdfast queue edit %s --history"`, queue.Row.Name))
	}
	return o.prepareUpdate(history, o.changes.History)
}

// prepareUpdate validates a patch as the STREAM.UPDATE that it amounts to.
func (o *configureOp) prepareUpdate(st *stream, patch declare.Patch) *jsapi.Error {
	mgr := o.e.mgr
	old := st.Config()
	cfg := *old
	switch bad := patch.Apply(&cfg, &cfg.Metadata); {
	case bad != nil:
		return bad
	case st.Row.Request != nil:
		return jsapi.WithText(jsapi.CodeClusterNotAvail, "another update is in progress; repeat the request")
	case cfg.MaxBytes != old.MaxBytes && mgr.Quota.Limits().BoundsBytes(st.Row.Account):
		return declare.ErrNotMergeable("max_bytes", "the account has a quota, so use STREAM.UPDATE")
	case cfg.MaxAge != old.MaxAge:
		cfg.Duplicates = 0 // the default fits into max_age
	}
	if patch["max_age"] != nil && patch["max_msgs"] == nil {
		cfg.MaxMsgs = jsapi.HistoryCap(old, cfg.MaxAge)
	}
	body, _ := json.Marshal(&cfg) // it was decoded from JSON
	ac := &api.Call{Req: jsapi.Request{Verb: jsapi.VerbStreamUpdate, Stream: cfg.Name}, Body: body, Reply: func([]byte) {}}
	checked, bad := mgr.Rules.PrepareUpdate(ac, &st.Row, old)
	o.streams = append(o.streams, &updateOp{st: st, cfg: checked, ac: ac})
	return bad
}

// Done implements plan.Op.
func (o *configureOp) Done(p *plan.Planner) {
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	for _, update := range o.streams {
		update.Done(p)
	}
	var reply struct {
		jsapi.SuccessResponse
		Warnings []string `json:"warnings,omitempty"`
		Lifted   bool     `json:"lifted,omitempty"`
	}
	reply.Lifted = o.lifted
	reply.Warnings = slices.Concat(o.tenants.Warnings(), o.limits.Warnings())
	reply.Response, reply.Success = jsapi.NewResponse(o.ac.Req.Verb), true
	for _, edit := range o.consumers {
		edit.Done()
		reply.Warnings = append(reply.Warnings, edit.Warnings()...)
	}
	slices.Sort(reply.Warnings)
	reply.Warnings = slices.Compact(reply.Warnings)
	o.st.consumers.WhenMoved(o.ac, o.consumers, func() { o.ac.Answer(reply) })
}

// Fail implements plan.Op.
func (o *configureOp) Fail(bool) { o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }
