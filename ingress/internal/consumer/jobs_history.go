package consumer

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// ending is why a job leaves its queue.
type ending struct {
	state   jsapi.JobState // empty for a removal that names no cause, which cancels the job
	attempt jobs.Attempt   // empty to ask the job's consumer
	result  []byte
	reason  string
	letter  uint64

	truncated bool // the worker has cut the result
}

// end removes a job for a cause.
func (q *queue) end(seq uint64, cause ending) {
	q.ending = cause
	q.s.Remove(seq)
	q.ending = ending{}
}

// EndDeadJob removes a dead job whose letter has just been planned with the sequence letter.
func (st *Set) EndDeadJob(seq uint64, reason string, letter uint64) {
	st.queue.end(seq, ending{state: jsapi.JobDead, reason: reason, letter: letter})
}

// ended writes the record of a job that has left the planned state, and passes its final info to the requests about it.
// Its consumer j, which may be nil, still knows it.
func (q *queue) ended(m *record.Message, job *jobs.Job, j *jobConsumer) {
	if !q.history.On() && !q.control.Watches(m.Seq) {
		return
	}
	cause := &q.ending
	info := jsapi.JobInfo{State: cause.state, Result: cause.result, Reason: cause.reason, DeadSeq: cause.letter}
	if info.ResultTruncated = cause.truncated; info.State == "" {
		info.State = jsapi.JobCancelled
	}
	q.workflows.ended(m, job, &info)
	if j != nil {
		attempt := cause.attempt
		if attempt.Number == 0 {
			attempt = j.sched.Attempt(m.Seq)
		}
		info.Consumer, info.Attempts = j.c.cfg.Name, attempt.Number
		if info.MaxAttempts = cmp.Or(job.Limits.Attempts, attempt.Limit); attempt.Start != 0 {
			info.Started, info.Worker = jobs.Timestamp(attempt.Start), j.workerName(attempt.Worker)
		}
	}
	if q.history.On() {
		q.history.End(&info, m, job.ID)
	} else {
		q.history.Describe(&info, m)
	}
	if q.control.Watches(m.Seq) {
		final := info
		final.Ended = cmp.Or(info.Ended, jobs.Timestamp(q.st.e.Clock.Now()))
		q.control.Ended(&final)
	}
}

// noteExpiry implements jobs.Env.Expired.
func (j *jobConsumer) noteExpiry(seq uint64, reason jobs.Reason) {
	if j.q.history.On() {
		j.q.history.AddError(seq, reason.String(), "")
	}
}

// takeNotes stores the progress and error of a reply from the lease's holder. It precedes the reply's other effects.
func (o *ackOp) takeNotes() {
	h := o.j.q.history
	if o.attempt = (jobs.Attempt{}); !h.On() && !o.j.q.control.Watches(o.seq) {
		return
	}
	o.attempt = o.j.sched.Attempt(o.seq)
	if !h.On() || o.attempt.Start == 0 || o.attempt.ConsumerSeq != o.consumerSeq || o.attempt.Gone {
		return
	}
	if o.timedOut { // its progress may belong to a wait that will not happen
		if o.ack.Kind == jsapi.AckNak || o.tooLate() {
			h.AddError(o.seq, jsapi.JobReasonTimeout, o.notes.Error)
		}
		return
	}
	if o.notes.Progress != nil {
		h.SetProgress(o.seq, o.notes.Progress)
	}
	switch o.ack.Kind {
	case jsapi.AckNak:
		h.AddError(o.seq, jsapi.JobReasonNak, o.notes.Error)
	case jsapi.AckTerm:
		h.AddError(o.seq, jsapi.JobReasonTerm, o.notes.Error)
	default:
	}
}

// ending returns the cause for a reply that has finished its job. A term does so if there is no dead-letter stream.
func (o *ackOp) ending() ending {
	if o.ack.Kind == jsapi.AckTerm {
		return ending{state: jsapi.JobDead, attempt: o.attempt, reason: jsapi.JobReasonTerm}
	}
	return ending{state: jsapi.JobDone, attempt: o.attempt, result: o.notes.Result, truncated: o.notes.Truncated}
}

// finishRecord corrects the record and the batches of a dead job whose letter this ack removes.
func (o *ackOp) finishRecord(letter *record.Message) {
	q := o.j.q
	q.history.Finish(o.seq, &o.notes)
	q.workflows.batches.Correct(o.seq, q.workflows.links(letter))
}
