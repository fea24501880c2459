package ingress

import (
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// resume goes on with the long work of a stream that earlier leaders left.
func (e *engine) resume(st *stream) {
	if !e.runner.HasUnfinished(st.Row.ID) || !e.load(st) {
		return
	}
	rows := e.runner.TakeUnfinished(st.Row.ID)
	for i := range rows {
		if err := e.resumeWork(st, &rows[i]); err != nil {
			e.Log.Error("skipping background task: cannot decode its cursor", zap.String("stream", st.Row.Name),
				zap.Uint8("kind", rows[i].Kind), zap.Error(err))
		}
	}
}

func (e *engine) resumeWork(st *stream, r *leader.SweepRow) error {
	if r.Kind >= plan.SweepPurge && int(r.Kind) < int(plan.SweepPurge)+plan.SweepPurges {
		c, err := plan.ParsePurgeCursor(r.Cursor)
		if err != nil {
			return err
		}
		from := &record.Request{Reply: c.Reply, Deadline: c.Deadline}
		ac := e.srv.clock.LateCall(st.acct, st.Row.Name, jsapi.VerbStreamPurge, from)
		st.SubmitBackground(api.ResumePurge(ac, st.purgeEnv(), r.Kind, &c))
		return nil
	}
	if r.Kind == plan.SweepRedrive {
		return e.resumeRedrive(st, r.Cursor)
	}
	if r.Kind == plan.SweepInterest {
		return st.consumers.ResumeSweep(r)
	}
	return st.tasks.Resume(r)
}

// look does what a due row is for. It returns false while the row's stream is loading.
func (e *engine) look(r *leader.DueRow) bool {
	st := e.streams[r.Stream]
	if st == nil || !e.load(st) {
		return st == nil || st.loading == nil
	}
	switch r.Kind {
	case leader.DueAge:
		st.tasks.AgeRowDue(r.Bucket)
	case leader.DueConsumer:
		st.consumers.InactiveRowDue(r)
	}
	return true
}
