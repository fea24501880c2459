package jobqueue

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

const (
	// removalPoll is the pause between two checks whether a removal has to go.
	removalPoll = time.Second
	// removalStep is the most jobs that one step drops or resumes.
	removalStep = 128

	// Removals give way when a disk has less free space than they or the history want, within these bounds. The upper one is
	// above the space at which histories begin to shrink.
	leastSpare, mostSpare = 64 << 20, 640 << 20
	// They also leave one part in quotaSpare of a quota.
	quotaSpare = 10
)

// shortage returns which space the removals must free now, or "".
func (r *removals) shortage() string {
	q := r.queue
	var history int64
	if s := q.history.Plan(); s != nil {
		history = min(2*int64(s.State().Bytes), mostSpare)
	}
	target, kept := q.stream.Target, int64(r.store.Bytes)
	isFull := target.Full != nil && target.Full()
	if isFull || q.group.cfg.History.Evictor.DiskCrowded() ||
		q.group.cfg.DiskSpare() < max(leastSpare, history, min(kept/4, mostSpare)) {
		return "a disk is nearly full"
	}
	if target.Quota.On() {
		target.Quota.Set(q.planned.State().Bytes)
		if free, limit := target.Quota.Free(q.stream.Config()); free-kept < max(limit/quotaSpare, history/2) {
			return "a storage quota is nearly full"
		}
	}
	return ""
}

// excess returns why the oldest removal that keeps jobs must be dropped early, or "".
func (r *removals) excess() string {
	switch {
	case r.store.Jobs == 0:
		return ""
	case r.store.Jobs > jsapi.MaxRemovedJobs:
		return fmt.Sprintf("a queue keeps only its newest %d removed jobs", jsapi.MaxRemovedJobs)
	}
	return r.shortage()
}

// dropExcess drops the oldest removals while they have too many jobs, or take space that is needed.
func (r *removals) dropExcess() {
	q, before := r.queue, r.store.Jobs
	var cause string
	for n := 0; n < removalStep && r.excess() != ""; n++ {
		cause = r.excess()
		r.store.DropOldest(cause)
	}
	if r.store.Jobs < before {
		q.group.Log.Warn("dropped removed jobs early; their removals can no longer be undone",
			zap.String("account", q.stream.Row.Account), zap.String("stream", q.stream.Row.Name),
			zap.Uint64("jobs", before-r.store.Jobs), zap.String("cause", cause))
	}
}

// oldestHasExpired reports whether the row after the deleted ones must be deleted too.
func (r *removals) oldestHasExpired() bool {
	if r.store.Deleted == r.store.Last {
		return false
	}
	oldest := r.store.Get(r.store.Deleted + 1)
	if oldest == nil {
		return true
	}
	_, isOpen := r.open[oldest.Token]
	began := r.queue.group.Clock.Timeline().Shift(oldest.Time.UnixNano())
	return !isOpen && len(r.store.Undoing) == 0 && r.queue.now()-began >= int64(r.queue.stream.Config().KeepRemoved())
}

// removalSweeper ends the removals that stay open for too long, deletes those that have expired, and deletes the jobs of
// those that were dropped.
type removalSweeper struct {
	removals *removals
	polling  bool // the timer is set, or a step is in flight

	swept     uint64 // the removals up to this number have no jobs
	root, seq uint64 // the position among the jobs of later ones
}

func (w *removalSweeper) schedulePoll() {
	r := w.removals
	hasWork := len(r.open) > 0 || r.store.Deleted < r.store.Last || w.swept < r.store.Dropped
	if q := r.queue; hasWork && !w.polling && !q.stream.Gone {
		w.polling = true
		q.group.Timers.Set(w, q.now()+int64(removalPoll))
	}
}

// Due implements leader.Timer.
func (w *removalSweeper) Due(int64) {
	r := w.removals
	if r.queue.canChange() && (w.swept < r.store.Dropped || r.oldestHasExpired() || r.excess() != "") {
		r.queue.submitBackgroundOp(&sweepRemovalsOp{sweeper: w})
		return
	}
	w.polling = false
	r.continueWork()
}

// sweepRemovalsOp is one step of a removalSweeper.
type sweepRemovalsOp struct {
	plan.OpBase
	sweeper *removalSweeper
}

// Plan implements plan.Op.
func (o *sweepRemovalsOp) Plan(p *plan.Planner) uint64 {
	r := o.sweeper.removals
	if !r.queue.canChange() {
		return 0
	}
	r.dropExcess()
	for n := 0; n < removalStep && r.oldestHasExpired(); n++ {
		if r.store.Dropped == r.store.Deleted {
			r.store.DropOldest("it has expired")
		}
		if oldest := r.store.Get(r.store.Deleted + 1); oldest != nil {
			r.store.Delete(oldest)
		}
		r.store.Touch()
		r.store.Deleted++
	}
	o.sweeper.deleteJobs(p)
	return r.queue.stream.DependsOn()
}

// deleteJobs deletes the next jobs of the dropped removals.
func (w *removalSweeper) deleteJobs(p *plan.Planner) {
	k, dropped := w.removals.queue.kept, w.removals.store.Dropped
	for n, bytes := 0, uint64(0); w.swept < dropped && n < removalStep && bytes < plan.StepBytes && !p.Full(); n++ {
		root, seq := k.store.NextRemoved(w.root, w.seq, removal.Root(dropped+1, jsapi.BulkCancel))
		if seq == 0 {
			w.swept = dropped
			k.store.Reload()
			return
		}
		w.root, w.seq = root, seq
		entry, _ := k.store.Get(seq)
		bytes += entry.Size
		k.drop(seq, jsapi.OmittedExpired)
	}
}

// Done implements plan.Op.
func (o *sweepRemovalsOp) Done(*plan.Planner) {
	o.sweeper.removals.queue.group.Post(func() { o.sweeper.Due(0) })
}

// Fail implements plan.Op. The next leader continues.
func (o *sweepRemovalsOp) Fail(bool) {}
