package jobqueue

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs/output"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// The pause between two checks whether a sweep is needed, and the pause after a sweep for each job that it has left.
	// Sweeps therefore take a small share of the time, however many jobs there are.
	outputPoll       = 5 * time.Second
	outputPollPerJob = 2 * time.Millisecond
	// A step of a sweep reads or removes about sweepBytes. Each job counts as at least sweepBytesPerJob.
	sweepBytes       = 256 << 10
	sweepBytesPerJob = 1 << 10
)

// outputSweeper removes the output of the ended jobs that have neither a record nor a dead letter. While the queue's output
// is above its limit, it also removes that of the oldest other ended jobs.
type outputSweeper struct {
	queue *Queue

	polling   bool          // the timer is set, or a sweep is in flight
	swept     removalCounts // at the start of the last sweep
	upToDate  bool          // since then, only a removal can have left output without its job
	notBefore int64         // the earliest time of the next complete sweep
}

// removalCounts is a value that changes whenever a record or a dead letter is removed.
type removalCounts struct {
	letters deadletter.Removals
	history record.StreamID
	records uint64
}

func (w *outputSweeper) countRemovals() removalCounts {
	r := removalCounts{letters: w.queue.deadLetters.Removals()}
	if s := w.queue.history.Plan(); s != nil {
		r.history, r.records = s.ID, s.State().LastSeq-s.State().Messages
	}
	return r
}

// requestSweep makes the next poll start a sweep.
func (w *outputSweeper) requestSweep() {
	w.upToDate = false
	w.schedulePoll(0)
}

// schedulePoll sets the timer while there is output. left is the number of jobs that the last sweep has left.
func (w *outputSweeper) schedulePoll(left int) {
	if q := w.queue; !w.polling && q.outputs.store.Bytes() > 0 && !q.stream.Gone {
		w.polling = true
		w.notBefore = max(w.notBefore, q.now()+int64(time.Duration(left)*outputPollPerJob))
		q.group.Timers.Set(w, q.now()+int64(outputPoll))
	}
}

// Due implements leader.Timer.
func (w *outputSweeper) Due(now int64) {
	if q := w.queue; q.canChange() {
		current := w.countRemovals()
		complete := now >= w.notBefore && (!w.upToDate || current != w.swept)
		if complete {
			w.swept, w.upToDate = current, true
		}
		if complete || q.outputs.store.Bytes() > q.outputs.limit() {
			q.submitBackgroundOp(&sweepOutputOp{sweeper: w, complete: complete})
			return
		}
	}
	w.polling = false
	w.schedulePoll(0)
}

// isNeeded reports whether an ended job can still be found or redriven, and how many bytes it has read.
func (w *outputSweeper) isNeeded(job output.Ended) (needed bool, read int) {
	q := w.queue
	switch {
	case q.history.HasRecord(job.Seq):
		return true, 0
	case q.kept.has(job.Seq):
		w.upToDate = false // no removal shows when it is dropped
		return true, 0
	case job.Letter == 0:
		return false, 0
	}
	return q.deadLetters.HasLetterOf(job.Seq, job.Letter)
}

// sweepOutputOp is one step of a pass over the ended jobs with output.
type sweepOutputOp struct {
	plan.OpBase
	sweeper  *outputSweeper
	complete bool // otherwise the pass ends once the output is within its limit
	start    sweepCursor
	// The results of Plan.
	end  sweepCursor
	more bool
}

type sweepCursor struct {
	from uint64 // see output.Store.NextEnded
	left int    // the jobs before it that keep their output
}

// Plan implements plan.Op.
func (o *sweepOutputOp) Plan(*plan.Planner) uint64 {
	w, q := o.sweeper, o.sweeper.queue
	o.end, o.more = o.start, false
	if !q.canChange() {
		w.upToDate = false
		return 0
	}
	store, limit := q.outputs.store, q.outputs.limit()
	for work := 0; work < sweepBytes; work += sweepBytesPerJob {
		job, found := store.NextEnded(o.end.from)
		overLimit := store.Bytes() > limit
		o.more = found && (o.complete || overLimit)
		if !o.more {
			break
		}
		needed, read := w.isNeeded(job)
		work += read
		switch {
		case overLimit:
			oldest, _ := store.NextEnded(0)
			work += int(store.Remove(oldest, min(store.Bytes()-limit, sweepBytes)))
		case needed:
			o.end = sweepCursor{from: job.Number + 1, left: o.end.left + 1}
		default:
			work += int(store.Remove(job, sweepBytes))
		}
	}
	return q.stream.DependsOn()
}

// Done implements plan.Op.
func (o *sweepOutputOp) Done(*plan.Planner) {
	w, q := o.sweeper, o.sweeper.queue
	if o.more {
		q.group.Post(func() { q.submitBackgroundOp(&sweepOutputOp{sweeper: w, complete: o.complete, start: o.end}) })
		return
	}
	w.polling = false
	w.schedulePoll(o.end.left)
}

// Fail implements plan.Op. The next leader continues.
func (*sweepOutputOp) Fail(bool) {}
