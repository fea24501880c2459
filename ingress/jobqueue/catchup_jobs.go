package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/failure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/outcome"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file gives the jobs and the dead letters of a restored queue the outcomes that they have had since the backup.

func (o *catchUpOp) outcomeOf(job *outcome.Job) outcome.Outcome {
	if o.hasOutcomes {
		if given, found := restored.ReadOutcome(o.queue.rows, job.Seq); found {
			return given
		}
	}
	recorded, _ := outcome.Of(job, o.queue.history.Find) // that lookup cannot fail
	return recorded
}

// visitLetter removes a letter that was erased, or whose job has been redriven to its end. If the letter's job is in the
// queue, that job has died since the backup.
func (o *catchUpOp) visitLetter(m *record.Message) {
	q := o.queue
	letter, info := q.deadLetters.Get(m.Seq), q.deadLetters.Describe(m)
	q.rules.DescribeHeaders(info, m)
	if o.isErased(info) && q.control.EraseLetter(letter) {
		q.restore.Omitted.DeadLetters++
		return
	}
	if q.restore.RepeatEnded {
		return
	}
	since := o.outcomeOf(&outcome.Job{Seq: info.Seq, Published: info.Published.UnixNano()})
	stored := q.plannedMessage(info.Seq)
	isStored := stored != nil && stored.Time == info.Published.UnixNano()
	hasLaterLetter := since.Kind == outcome.Dead && since.Last.DeadSeq != m.Seq && q.hasLetter(since.Last)
	switch {
	case since.Kind != "" && since.Kind != outcome.Dead, hasLaterLetter:
		if q.deadLetters.Remove(letter) == nil && since.Kind == outcome.Done && !isStored {
			ack := &history.Reply{Result: since.Last.Result, Truncated: since.Last.ResultTruncated}
			q.batches.correctToDone(info.Seq, q.batches.linksOf(m), ack)
		}
	case isStored && since.Last == nil: // the letter has outlived its record
		q.repeatDeath(stored, &outcome.Outcome{Last: info})
	}
}

func (q *Queue) hasLetter(dead *jsapi.JobInfo) bool {
	exists, _ := q.deadLetters.HasLetterOf(dead.Seq, dead.DeadSeq)
	return exists
}

func (o *catchUpOp) visitJob(m *record.Message) {
	q, info := o.queue, new(jsapi.JobInfo)
	q.history.Describe(info, m)
	info.RedrivenFrom = q.steps.EarlierSeqs(m.Seq)
	job, isJob := q.rules.Read(m)
	if !isJob {
		info.State = jsapi.JobSchedule
	}
	if o.isErased(info) {
		q.dropLease(m)
		q.control.EraseStored(m, info)
		q.restore.Omitted.Jobs++
		return
	}
	saved := &outcome.Job{Seq: m.Seq, Published: m.Time, Tenant: info.Tenant}
	if !job.Aliased {
		saved.ID = info.ID
	}
	switch since := o.outcomeOf(saved); {
	case since.Kind == "" || q.restore.RepeatEnded:
		q.history.Reopen(m.Seq)
	case since.Kind == outcome.Fired:
		publish.AdvanceSchedule(q.planned, m, &since)
	case !isJob:
		q.planned.Remove(m.Seq)
	case since.Kind == outcome.Done:
		q.endAgain(m, endCause{state: jsapi.JobDone, result: since.Last.Result, truncated: since.Last.ResultTruncated})
	case since.Kind == outcome.Dead:
		q.repeatDeath(m, &since)
	default:
		q.batches.markChildrenHandled(m.Seq)
		q.endAgain(m, endCause{state: jsapi.JobCancelled, removed: true})
	}
}

// dropLease ends the lease that a job had in the backup. No worker holds it.
func (q *Queue) dropLease(m *record.Message) {
	if j := q.consumerWithLease(m.Subject, m.Seq); j != nil && j.scheduler.Running(m.Seq) {
		j.scheduler.Snooze(m.Seq, j.scheduler.Attempt(m.Seq).ConsumerSeq, 0, q.now())
		j.recordChanges()
	}
}

// endAgain ends a job that has ended since the backup. The job keeps its record if that has the same outcome.
func (q *Queue) endAgain(m *record.Message, why endCause) {
	q.dropLease(m)
	own := q.history.Record(m.Seq)
	why.recorded = own != nil && (own.State != jsapi.JobCancelled || own.Finished || why.state == jsapi.JobCancelled)
	if !why.recorded {
		q.history.Reopen(m.Seq)
	}
	q.endJob(m.Seq, why)
}

// repeatDeath ends a job that has died since the backup. If its letter was removed, the job gets a new one. Its failure
// task starts only if the failure job was lost before it ran.
func (q *Queue) repeatDeath(m *record.Message, since *outcome.Outcome) {
	last, links := since.Last, q.failures.links
	marks := deathMarks{noFailureJob: last.FailureSeq == 0 || since.FailureRan}
	why := endCause{state: jsapi.JobDead, reason: last.Reason, deathMarks: marks, countedAsDead: true}
	q.dropLease(m)
	q.history.SetErrors(m.Seq, last.Errors)
	if !q.hasDeadLetterStream {
		q.endAgain(m, why)
		return
	}
	if since.FailureRan && links.FailureSeq(m.Seq) == 0 { // so that a redrive knows that the work was undone
		links.Add(last.FailureSeq, &failure.Record{Seq: m.Seq}, nil)
		links.End(last.FailureSeq, func(uint64) bool { return true })
		q.batches.markChildrenHandled(m.Seq)
	}
	if q.storedState(m.Seq) != jsapi.JobDead {
		q.markDead(m, last)
		q.processDeath(m.Seq, marks)
	}
	if q.hasLetter(last) {
		why.letterSeq = last.DeadSeq
		q.endAgain(m, why)
	} else {
		q.history.Reopen(m.Seq)
	}
}

// markDead makes a stored job dead for the reason in a record.
func (q *Queue) markDead(m *record.Message, dead *jsapi.JobInfo) {
	var detail string
	if n := len(dead.Errors); n > 0 {
		detail = dead.Errors[n-1].Text
	}
	job, _ := q.rules.Read(m)
	j := q.consumerWithJob(m.Subject, &job)
	if j != nil && j.scheduler.Abandon(&job, jobs.ParseReason(dead.Reason), detail, q.now()) {
		q.withDead[j] = struct{}{}
		j.recordChanges()
	}
}
