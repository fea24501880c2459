package maintenance

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Tasks are the background tasks of one stream. Except for Stop and Due, its methods require a loaded stream.
type Tasks struct {
	runner *Runner
	g      *leader.Group
	st     *leader.Stream

	ageDue         int64 // time of a due row that this engine wrote, 0 if it knows none
	expiring       bool  // an operation removes what is past max_age
	aged           ageCursor
	ids            trimmer
	timers         messageTimers
	loaded         bool // Watch has been called, and Unload has not since
	withoutIDs     bool // it had no message IDs when it was unloaded
	warnedOfMarker bool
	warnedOfFiring bool
	// How often a sweep of dead rows, and lowered limits, were begun.
	sweeping, limiting uint64
}

// NewTasks returns the tasks of a stream.
func (r *Runner) NewTasks(st *leader.Stream) *Tasks {
	t := &Tasks{runner: r, g: r.g, st: st}
	t.ids.tasks, t.timers.tasks = t, t
	first := r.firstTimers[st.Row.ID]
	if t.timers.needsReview() {
		first = min(first, 1)
	}
	t.timers.set(first)
	delete(r.firstTimers, st.Row.ID)
	return t
}

// Watch sets the timers that the stream's messages and message ids need.
func (t *Tasks) Watch(s *plan.Stream) {
	if !t.loaded && t.withoutIDs {
		s.AssumeNoIDs() // otherwise it would be loaded once more, only to find none
	}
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

// dueSoon is how far ahead a timer keeps its stream loaded.
const dueSoon = int64(time.Second)

// Idle reports whether no timer is about to need the stream.
func (t *Tasks) Idle() bool {
	soon := t.g.Clock.Now() + dueSoon
	for _, timer := range [...]leader.Timer{t, &t.ids, &t.timers} {
		if at := t.g.Timers.At(timer); at != 0 && at <= soon {
			return false
		}
	}
	return true
}

// Unload is called when the stream is unloaded. The timers stay set, and load it again.
func (t *Tasks) Unload() { t.loaded, t.withoutIDs = false, !t.st.Plan().HasIDs() }

// load starts to load the stream, which ends in Watch.
func (t *Tasks) load() { t.runner.look(&record.DueRow{Stream: t.st.Row.ID}) }

// Stop removes the timers of a stream that is gone.
func (t *Tasks) Stop() {
	t.g.Timers.Set(t, 0)
	t.g.Timers.Set(&t.ids, 0)
	t.timers.set(0)
}

// Resume continues a sweep, or lowered limits, that an earlier leader left.
func (t *Tasks) Resume(r *record.SweepRow) error {
	at, err := plan.ParseSweepCursor(r.Cursor)
	switch {
	case err != nil:
		return err
	case r.Kind == plan.SweepDead:
		t.Sweep(at)
	case r.Kind == plan.SweepLimits:
		t.st.SubmitBackground(&limitOp{t: t, run: t.beginLimits(), at: limitCursor{after: at.After, subjects: at.Seq == 1}})
	default:
		return fmt.Errorf("%w: sweep of kind %d", record.ErrFormat, r.Kind)
	}
	return nil
}
