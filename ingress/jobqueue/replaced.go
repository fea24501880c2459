package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
)

// A replacement takes only the unique name of a workflow that has begun its work. Unless the job has the option on_replace,
// it is then superseded: it continues until it would restart, or wait without an end. Either could keep its successor from
// running for ever, so the job is cancelled instead, and its failure task undoes its steps.

// holdsUniqueName reports whether a stored job has a unique name that no replacement has taken.
func (q *Queue) holdsUniqueName(job *jobs.Job) bool {
	holder, ok := q.unique.Lookup(job.Unique)
	return ok && holder == job.Seq
}

// isSuperseded reports whether a stored job may only finish its round. A job that was redriven beside its successor has no
// unique name, and so is superseded too.
func (q *Queue) isSuperseded(seq uint64) bool {
	if !q.journals.FinishesOnlyItsRound(seq) {
		return false
	}
	job := q.readJob(seq)
	return !q.holdsUniqueName(&job)
}

// isInLastAttempt reports whether a replacement has made the present attempt of a job its last.
func (q *Queue) isInLastAttempt(seq uint64) bool {
	job := q.readJob(seq)
	return job.Unique != (jobs.Name{}) && !q.holdsUniqueName(&job) && !q.journals.FinishesIfReplaced(seq)
}

// wakeIfEndless is called for a job that is about to lose its unique name. If the job is suspended without an end, it runs
// once more, and is cancelled when it waits again.
func (q *Queue) wakeIfEndless(seq uint64) {
	if !q.journals.FinishesOnlyItsRound(seq) || !q.journals.Waits(seq, q.now()).Endless() {
		return
	}
	if m := q.plannedMessage(seq); m != nil {
		q.suspensions.wakeJob(m)
	}
}

// protectFromReplacement lets a job outlast its replacement, if a saved append asks for that.
func (a *journalAck) protectFromReplacement(entries *journal.Append) {
	q := a.queue
	begins := entries.BeginsWork() && !q.journals.FinishesIfReplaced(a.seq)
	if begins && q.readJob(a.seq).Unique != (jobs.Name{}) {
		q.journals.MarkBegun(a.seq)
	}
	if (begins || entries.OnReplace != "") && q.journals.FinishesIfReplaced(a.seq) {
		a.scheduler.UndoReplace(a.seq) // it may have been replaced while its first step ran
	}
}

// cancelSuperseded ends a superseded job in place of its restart or suspension. See ackOp.cancelsSuperseded.
func (a *journalAck) cancelSuperseded() jobs.Result {
	a.saveReport()
	return a.scheduler.Ack(a.seq, a.consumerSeq, a.now)
}

// cancelsSuperseded reports whether a planned reply has ended its job although it has asked to continue.
func (o *ackOp) cancelsSuperseded() bool {
	return o.kind == replyRenew && o.result.Outcome == jobs.Finished
}
