package engine

import (
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/streamcopy"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (st *stream) newCopySession(ac *api.Call) *streamcopy.Session {
	return &streamcopy.Session{
		Stream: &st.Stream, ID: st.Row.ID, Name: st.name, Account: st.account, Call: ac, Limiter: &st.e.mgr.copySessions,
	}
}

// handleSnapshot serves STREAM.SNAPSHOT.
func (st *stream) handleSnapshot(ac *api.Call) {
	req, bad := streamcopy.DecodeBackup(ac, st.Config())
	if bad != nil {
		ac.Error(bad)
		return
	}
	ac.Fence = nil // the session checks the lease when it takes its snapshot
	e, session := st.e, st.newCopySession(ac)
	e.tasks.Go(func() { session.Backup(e.ctx, req) })
}

// continueRestore is finishCreate for a restore: it begins one, or ends one whose session is over.
func (st *stream) continueRestore(cfg *jsapi.StreamConfig) {
	e, row := st.e, st.Row
	var d *plan.StreamDescription
	stored, err := e.Store.Stream(row.ID)
	if err == nil {
		d, err = plan.ParseStreamDescription(stored.Description)
	}
	if st.restoring {
		st.applied = nil // it has the open import
	}
	st.restoring = d == nil || d.Import.Open()
	switch {
	case errors.Is(err, record.ErrNotFound):
		e.Submit(&beginRestoreOp{st: st, cfg: cfg})
	case err != nil:
		e.Planner.Fatal(err)
	case st.restoring:
		why := streamcopy.Failure(errors.New("the stream's leader changed; run the command again"))
		e.tasks.Go(func() { e.abortCreate(st, row, why) })
	case e.loadStream(st):
		e.activateStream(st)
	default:
		st.busy = false // continueLoads reconciles the stream again
	}
}

// beginRestoreOp stores the empty stream of a restore, and starts the session.
type beginRestoreOp struct {
	plan.OpBase
	st  *stream
	cfg *jsapi.StreamConfig
}

// Plan implements plan.Op.
func (o *beginRestoreOp) Plan(p *plan.Planner) uint64 {
	if s := o.st.Plan(); s != nil {
		return s.Rests()
	}
	d := plan.StreamDescription{
		Account: o.st.Row.Account, Config: o.cfg, Created: time.Unix(0, p.Now()).UTC(),
		Import: &jsapi.ImportState{Source: jsapi.RestoreSource},
	}
	p.Create(o.st.Row.ID, d.Encode(), 1)
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *beginRestoreOp) Done(*plan.Planner) {
	st, e := o.st, o.st.e
	if !e.loadDescription(st) {
		return // the group is unreadable, so the term is ending
	}
	d, stream := st.applied, &restoredStream{st: st, row: st.Row}
	session := st.newCopySession(e.mgr.Clock.RowCall(st.account, &st.Row, jsapi.VerbStreamRestore))
	stream.row.Request = nil // the session replies to that request
	e.mgr.Scope.Go(func() { session.Restore(e.ctx, e.mgr.Scope.Ctx.Done(), d, stream) })
}

// Fail implements plan.Op.
func (o *beginRestoreOp) Fail(bool) {} // the next leader finds the reservation

// restoredStream implements streamcopy.Creation.
type restoredStream struct {
	st  *stream
	row record.StreamRow // with the request that abortCreate replies to, if any
}

func (r *restoredStream) SetReply(subject string) error {
	e, request := r.st.e, new(record.Request)
	err := e.mgr.Dir.Change(e.ctx, r.row, func(row *record.StreamRow) (*record.StreamRow, error) {
		if !streamcopy.IsRestore(row) {
			return nil, record.ErrNotLeader // a newer leader has ended it
		}
		next := *row
		*request = *row.Request
		next.Request = request
		request.Reply, request.Deadline = subject, e.mgr.Clock.Deadline(time.Now())
		return &next, nil
	})
	if err == nil {
		r.row.Request = request
	}
	return err
}

func (r *restoredStream) Activate() { r.st.e.Post(func() { r.st.e.endStep(r.st) }) }

func (r *restoredStream) Abort(why *jsapi.Error) {
	if e := r.st.e; e.ctx.Err() == nil { // otherwise the next leader decides, and may find the restore complete
		e.abortCreate(r.st, r.row, why)
	}
}
