package jobqueue

import (
	"math"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/output"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// outputs passes the replies, ends and redrives of a queue's jobs to their output (package output). It only observes them:
// it runs after a reply has taken effect, and has no result.
type outputs struct {
	queue    *Queue
	store    *output.Store
	sweeper  outputSweeper
	warnedAt int64 // when dropped lines were last logged
}

func newOutputs(q *Queue) *outputs {
	store := output.Load(q.rows, func(seq, previous uint64) { q.control.OutputChanged(seq, previous) })
	return &outputs{queue: q, store: store, sweeper: outputSweeper{queue: q}}
}

// reload discards the planned state, after the plan was rebuilt.
func (u *outputs) reload() {
	u.store.Reload()
	u.sweeper.requestSweep()
}

// headerOf returns the lines in the header block of a reply, or nil if it has none or the queue cannot keep them.
func (u *outputs) headerOf(header []byte) []byte {
	if len(header) == 0 || !u.queue.history.On() {
		return nil
	}
	return jobs.HeaderValue(header, output.Header)
}

// limit returns the most bytes that the queue's output may take now.
func (u *outputs) limit() uint64 {
	st := u.queue.stream
	if st.Target.Full != nil && st.Target.Full() {
		return 0
	}
	space := int64(math.MaxInt64)
	if st.Target.Quota.On() {
		_, space = st.Target.Quota.Free(st.Config())
	}
	return output.Limit(min(space, u.queue.group.cfg.DiskSpare()))
}

// attemptBefore returns the attempt of a reply that is about to be planned, if the reply holds the lease and matters for the
// job's output. Otherwise it returns the zero Attempt.
func (u *outputs) attemptBefore(o *ackOp) jobs.Attempt {
	if o.output != nil || u.store.Has(o.seq) {
		if attempt := o.consumer.scheduler.Attempt(o.seq); o.holdsLease(attempt) {
			return attempt
		}
	}
	return jobs.Attempt{}
}

// handleReply is called after the scheduler has had a reply, and before the job is removed. attempt is from attemptBefore.
func (u *outputs) handleReply(o *ackOp, attempt jobs.Attempt) {
	q := u.queue
	switch {
	case o.rejection != "" || o.unconfirmed:
	case !attempt.HasLease():
		if o.output != nil && o.result.Outcome == jobs.Finished {
			u.store.NoteLateAck(o.seq, q.now())
		}
	case !attempt.Gone:
		u.appendLines(o.seq, o, attempt, o.effectOnOutput())
	default:
		u.handleCancelledRun(o, attempt)
	}
}

// handleCancelledRun takes the last lines of a job that has left the queue. Those of a kept job go where its steps go.
func (u *outputs) handleCancelledRun(o *ackOp, attempt jobs.Attempt) {
	q, seq := u.queue, o.seq
	if entry, kept := q.kept.store.Get(seq); kept {
		seq = q.kept.successorOf(seq, &entry)
	} else if !q.history.HasRecord(seq) {
		return
	}
	if seq == 0 {
		return
	}
	u.appendLines(seq, o, attempt, output.Continued)
	if q.plannedMessage(seq) == nil {
		u.end(seq, 0)
	}
}

func (o *ackOp) effectOnOutput() output.Effect {
	switch {
	case o.restarted:
		return output.Restarted
	case o.kind.isFailure() || o.kind == replyReplace || o.voidedByTimeout() || o.diesUnread:
		return output.Failed
	case o.result.Outcome == jobs.Finished && o.kind != replyCancel && !o.cancelsSuperseded():
		return output.Finished
	}
	return output.Continued
}

func (u *outputs) appendLines(seq uint64, o *ackOp, attempt jobs.Attempt, effect output.Effect) {
	q, now := u.queue, u.queue.now()
	reply := output.Reply{
		Run:     output.Run{Consumer: uint64(o.consumer.handle.ID()), ConsumerSeq: o.consumerSeq},
		Attempt: attempt.Number, Header: o.output, Effect: effect, Limit: u.limit(),
		Cancelled: attempt.Gone,
		// After a timeout, entries of a journal are still saved, but a checkpoint is not.
		Unsaved: o.timedOut && o.journal == nil && effect != output.Finished,
	}
	reason := u.store.Append(seq, &reply, now)
	if reason != "" && now-u.warnedAt >= int64(time.Minute) {
		u.warnedAt = now
		q.group.Log.Warn("dropped lines of a job's output; the job continues, and its followers see a gap",
			zap.String("account", q.stream.Row.Account), zap.String("stream", q.stream.Row.Name), zap.Uint64("job", seq),
			zap.String("cause", reason))
	}
}

// end is called for every job that leaves the queue, after its record is planned. letter is its dead letter, or 0.
func (u *outputs) end(seq, letter uint64) {
	if !u.store.Has(seq) {
		return
	}
	u.store.End(seq, letter)
	if u.queue.history.HasRecord(seq) {
		u.sweeper.schedulePoll(0)
	} else {
		u.sweeper.requestSweep()
	}
}

// noteRecalled is called when a late ack has removed the dead letter of its job.
func (u *outputs) noteRecalled(o *ackOp) {
	if o.output != nil {
		u.store.NoteLateAck(o.seq, u.queue.now())
		u.end(o.seq, 0)
	}
}

// redrive gives the job seq the output of the job that it continues. record is the record of that job, or nil.
func (u *outputs) redrive(seq uint64, from steps.Origin, record *jsapi.JobInfo) {
	now := u.queue.now()
	hadOutput := u.store.Has(from.Seq) || (record != nil && record.HasOutput)
	if from.Seq == 0 || !hadOutput {
		return
	}
	u.store.Continue(from.Seq, seq, now)
	if from.Restart {
		u.store.StartOver(seq, now)
	}
	if u.queue.journals.Entries(seq) > 0 {
		for _, step := range from.Forget {
			u.store.Forget(seq, step, now)
		}
	}
}
