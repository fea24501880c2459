package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Stored implements plan.Indexer. The stream calls it for each new message, in the same envelope. It claims the job's names,
// and adds the job to its consumer's scheduler and to its batches.
func (q *Queue) Stored(m *record.Message) {
	began := q.replacedSince
	q.replacedSince = 0
	job, ok := q.rules.Read(m)
	if !ok { // the message is a schedule
		q.scheduleRows().Put(m.Seq, jobs.Firings{})
		return
	}
	q.stats.countEvent(m.Subject, stats.Enqueued, 0)
	q.group.Acks.JobStored()
	q.tenants.Stored(&job, func() string { return q.rules.TenantText(m.Subject, m.Header) })
	q.labels.Add(labelindex.TagsOf(job.Labels, job.Tenant), job.Seq)
	q.removals.noteStored(&job)
	j := q.consumerOf(m.Subject)
	if j != nil && job.Replaces {
		q.replaceRunning(m.Subject, job.Unique)
	}
	q.unique.Assign(job.Unique, job.Seq)
	if job.ReusesID {
		q.noteReusedID(job.ID)
	}
	q.unique.Assign(job.ID, job.Seq)
	if began != 0 {
		q.debounceRows().Continue(&job, began)
	}
	if j != nil {
		q.limits.assignValue(m.Subject, &job)
		j.scheduler.Add(&job, q.now())
		if job.At != 0 {
			j.postponeIfEarly(m)
		}
		j.limitDebounce(&job)
		q.failures.holdIfBlocked(m, &job, j)
	}
	q.batches.addJob(m, &job, j)
	if j != nil {
		j.recordAndRequestDispatch()
	}
}

// Purged implements plan.Indexer.
func (q *Queue) Purged() {
	q.recordPurgedRuns()
	q.noteUse()
	q.unique.Purge()
	q.labels.Purge()
	q.tenants.Purge()
	q.history.Purge()
	q.steps.Purge()
	q.failures.links.Purge()
	q.journals.Purge()
	q.kept.store.Purge()
	q.removals.store.Purge()
	q.outputs.store.Purge()
	q.scheduleRows().Purge()
	q.late.store.Purge()
	q.debounceRows().Purge()
	q.batches.set.Purge()
	q.removals.continueWork()
	q.batches.scheduleNextStep()
	q.control.Purged()
	for j := range q.allConsumers {
		if !j.handle.Gone() {
			j.scheduler.Purge(q.planned.State().LastSeq + 1)
			j.recordAndRequestDispatch()
		}
	}
}

// Seal implements plan.Indexer. It writes the rows of the changed schedulers, just before the envelope is proposed.
func (q *Queue) Seal() {
	q.removals.store.Flush()
	for _, j := range q.unflushed {
		if j.unflushed {
			j.repair.beforeFlush() // it can add other consumers to the list
		}
	}
	for _, j := range q.unflushed {
		if j.unflushed {
			j.unflushed = false
			j.scheduler.Flush()
			j.repairIfInconsistent()
			j.UpdateTimer()
		}
	}
	clear(q.unflushed)
	q.unflushed = q.unflushed[:0]
}

// replacer is the part of publishHook through which a publish inspects, retries or replaces the job that it duplicates.
type replacer struct{ queue *Queue }

func (r replacer) Running(subject string, seq uint64) bool {
	j := r.queue.consumerWithLease(subject, seq)
	return j != nil && j.scheduler.Running(seq)
}

func (r replacer) FinishesIfReplaced(seq uint64) bool {
	return r.queue.journals.FinishesIfReplaced(seq)
}

func (r replacer) TenantOf(seq uint64) (tenant jobs.Name, known bool) {
	if m := r.queue.plannedMessage(seq); m != nil {
		return r.queue.rules.Tenant(m.Subject, m.Header), true
	}
	if info := r.queue.history.Record(seq); info != nil {
		return jobs.TenantName(info.Tenant), true
	}
	return tenant, false
}

func (r replacer) RetryNow(seq uint64) bool {
	m := r.queue.plannedMessage(seq)
	if m == nil {
		return false
	}
	if r.queue.suspensions.endBackoffs(m) {
		return true
	}
	job, _ := r.queue.rules.Read(m)
	j := r.queue.consumerWithJob(m.Subject, &job)
	if j == nil || !j.canChange() || !j.scheduler.RetryNow(&job, r.queue.now()) {
		return false
	}
	j.recordAndRequestDispatch()
	return true
}

// Replace cancels a job, just before Stored is called for its replacement. If the job has never run, the replacement
// continues its debounce series, whose start limits the total delay.
func (r replacer) Replace(seq uint64) {
	q := r.queue
	if m := q.plannedMessage(seq); m != nil {
		job, _ := q.rules.Read(m)
		if j := q.consumerWithJob(m.Subject, &job); j == nil || j.scheduler.Attempt(seq).Number == 0 {
			q.replacedSince = q.debounceRows().Began(&job)
		}
	}
	q.endReplaced(seq, jobs.Attempt{})
}

func (q *Queue) debounceRows() jobs.Debounces { return jobs.Debounces{Rows: q.rows} }

// limitDebounce makes a newly indexed job due earlier, if its debounce series would otherwise exceed its longest delay.
func (j *jobConsumer) limitDebounce(job *jobs.Job) {
	if due := j.queue.debounceRows().Due(job); due < job.Due {
		j.scheduler.Move(job, due, j.queue.now())
	}
}

// freeNames frees the unique name and the ID of a job that has left the queue. Another job may have taken an alias, or the
// ID of a dead job; Release checks for that, and Drop spares the read.
func (q *Queue) freeNames(job *jobs.Job) {
	q.unique.Release(job.Unique, job.Seq)
	q.debounceRows().Remove(job)
	if len(q.withDead) > 0 || job.Aliased {
		q.unique.Release(job.ID, job.Seq)
	} else {
		q.unique.Drop(job.ID)
	}
}

func (q *Queue) endReplaced(seq uint64, attempt jobs.Attempt) {
	q.endJob(seq, endCause{state: jsapi.JobCancelled, reason: jsapi.JobReasonReplaced, attempt: attempt})
}

// replaceRunning marks the holder of a unique name as replaced, before its replacement claims the name. A holder that still
// exists at that point is running or must finish, because replacer.Replace has removed any other.
func (q *Queue) replaceRunning(subject string, name jobs.Name) {
	holder, ok := q.unique.Lookup(name)
	switch {
	case !ok:
	case q.journals.FinishesIfReplaced(holder):
		q.wakeIfEndless(holder)
	default:
		j := q.consumerWithLease(subject, holder)
		j.scheduler.Replace(holder)
		j.recordChanges()
	}
}

// removeReplaced removes the jobs that were replaced during an attempt which has now failed.
func (j *jobConsumer) removeReplaced() {
	for seq, attempt := range j.scheduler.TakeReplaced() {
		j.queue.endReplaced(seq, attempt)
	}
}
