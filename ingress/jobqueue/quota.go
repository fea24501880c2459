package jobqueue

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/saved"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// UseCounter must be called after Open. The engine owns the Counter, because dead-letter streams have one too.
func (q *Queue) UseCounter(c *saved.Counter) {
	if q != nil {
		q.quota = saved.NewGate(c)
	}
}

// Admit implements control.Index. It returns an error if a full quota rejects a signal or message for a job.
func (x controlIndex) Admit(seq uint64, req *jsapi.JobSignalRequest) *jsapi.Error {
	q := x.queue
	return q.quota.AdmitEvent(seq, len(req.Name)+len(req.Topic)+len(req.Value), func() bool {
		now := q.now()
		if q.steps.Awaits(seq, req.Name, now) {
			return true
		}
		return slices.ContainsFunc(q.journals.Waits(seq, now), func(w jsapi.JobWait) bool {
			answers := req.Ask != "" && w.Ask == req.Ask
			return answers || slices.Contains(w.Signals, req.Name) || slices.Contains(w.Topics, req.Topic)
		})
	})
}

// hasSaved reports whether a run of a job has saved a journal or a checkpoint.
func (q *Queue) hasSaved(seq uint64) bool {
	return q.journals.Entries(seq) > 0 || q.steps.CheckpointSize(seq) > 0
}

// postponeForQuota delays the job that the scheduler has just offered, if that has saved nothing yet and a full quota holds
// it back. It reports whether it did.
func (j *jobConsumer) postponeForQuota(m *record.Message, now int64) bool {
	q := j.queue
	if !q.quota.On() || q.hasSaved(m.Seq) {
		return false
	}
	due := q.quota.Postpone(m.Seq, q.stats.table.Name(m.Subject))
	if due == 0 {
		return false
	}
	job, _ := q.rules.Read(m)
	return j.scheduler.Move(&job, due, now)
}

// describeQuota names the full quota in the info of a job that waits for it, or for the slots of jobs that do.
func (j *jobConsumer) describeQuota(info *jsapi.JobInfo, job *jobs.Job) {
	q := j.queue
	if !q.quota.On() {
		return
	}
	var held bool
	switch info.HeldBy {
	case jsapi.HeldByTime:
		ownDelayIsOver := job.Due < info.Due.UnixNano() && info.Attempts == 0
		held = ownDelayIsOver && !q.hasSaved(job.Seq) &&
			q.quota.MayHavePostponed(q.stats.table.Name(info.Subject), info.Due.UnixNano())
	case jsapi.HeldByBacklog, jsapi.HeldByMaxAckPending:
		// Some jobs can always save above the quota, so it never holds every slot for long.
		waiting := q.quota.CountWaiting(j.scheduler.Running)
		held = waiting > 0 && 2*waiting >= j.scheduler.Info().Running
	default:
	}
	if held {
		info.HeldBy = jsapi.HeldByQuota
	}
	waitsToSave := info.State == jsapi.JobRunning && q.quota.Waits(job.Seq)
	if held || waitsToSave {
		info.Quota = q.quota.FullQuota()
	}
}

// admitToQuota rejects a reply that must wait for quota before it saves its checkpoint and size more bytes. An ack is never
// rejected, because it frees the job's state.
func (o *ackOp) admitToQuota(size int) (rejection string) {
	q := o.consumer.queue
	if o.kind.isAck() {
		return ""
	}
	if o.steps != nil && o.steps.Checkpoint != nil {
		size += len(o.steps.Checkpoint) - q.steps.CheckpointSize(o.seq)
	}
	if size <= 0 || !q.quota.On() {
		return ""
	}
	save := saved.Save{Seq: o.seq, Run: o.consumerSeq, Size: size, Started: q.hasSaved(o.seq)}
	if m := q.plannedMessage(o.seq); m != nil {
		save.Task = q.stats.table.Name(m.Subject)
	}
	if err := q.quota.AdmitSave(&save); err != nil {
		return jsapi.ReplyErrPrefix + "quota: " + err.Description
	}
	return ""
}

// stateGrowth returns about how many bytes the reply of a stored workflow adds to its state.
func (a *journalAck) stateGrowth() int {
	if a.journal.Verb == journal.VerbRestart && !a.stopping {
		return len(a.journal.Arguments) - a.queue.journals.Replaceable(a.seq)
	}
	if entries := a.journal.Append; entries != nil && a.savedAt == 0 {
		return len(entries.Entries)
	}
	return 0
}
