package maintenance

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Tasks are the background tasks of one stream. Except for Stop, its methods require a loaded stream.
type Tasks struct {
	runner *Runner
	g      *leader.Group
	st     *leader.Stream

	ageDue         int64 // time of a due row that this engine wrote, 0 if it knows none
	expiring       bool  // an operation removes what is past max_age
	aged           ageCursor
	ids            trimmer
	timers         messageTimers
	loaded         bool // Watch has been called
	warnedOfMarker bool
	warnedOfFiring bool
	// How often a sweep of dead rows, and lowered limits, were begun.
	sweeping, limiting uint64
}

// NewTasks returns the tasks of a stream.
func (r *Runner) NewTasks(st *leader.Stream) *Tasks {
	t := &Tasks{runner: r, g: r.g, st: st}
	t.ids.tasks, t.timers.tasks = t, t
	t.timers.set(r.firstTimers[st.Row.ID])
	delete(r.firstTimers, st.Row.ID)
	return t
}

// Watch sets the timers that the stream's messages and message ids need.
func (t *Tasks) Watch(s *plan.Stream) {
	t.watchAge()
	t.watchIDs(s)
	t.timers.watch(s)
	t.loaded = true
}

// Updated sets the timers again after the stream's time limits may have changed.
func (t *Tasks) Updated() {
	t.watchAge()
	if t.ids.active {
		t.g.Timers.Set(&t.ids, t.g.Term.Now())
	}
}

// Stop removes the timers of a stream that is gone.
func (t *Tasks) Stop() {
	t.g.Timers.Set(t, 0)
	t.g.Timers.Set(&t.ids, 0)
	t.timers.set(0)
}

// Resume continues a sweep, or lowered limits, that an earlier leader left.
func (t *Tasks) Resume(r *leader.SweepRow) error {
	at, err := plan.ParseSweepCursor(r.Cursor)
	switch {
	case err != nil:
		return err
	case r.Kind == plan.SweepDead:
		t.Sweep(at)
	case r.Kind == plan.SweepLimits:
		t.g.Submit(&limitOp{t: t, run: t.beginLimits(), at: limitCursor{after: at.After, subjects: at.Seq == 1}})
	default:
		return fmt.Errorf("%w: sweep of kind %d", record.ErrFormat, r.Kind)
	}
	return nil
}
