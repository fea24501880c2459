package jobqueue

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
)

// parseJournal reads the workflow part of a reply: journal entries to append, and a verb such as +AWAIT. It returns the
// ordinary reply that follows that part.
func (r *workerReply) parseJournal(q *Queue, body []byte) (rest []byte, rejection string) {
	r.journal, rest, rejection = journal.ParseReply(body)
	if r.journal == nil || rejection != "" {
		return rest, rejection
	}
	switch {
	case jsapi.ParseAck(rest).Kind == jsapi.AckNext:
		return nil, jsapi.ReplyErrUnknown
	case !q.history.On():
		return nil, jsapi.ReplyErrNoHistory
	}
	return rest, ""
}

// journalAck holds the state of one Plan of a workflow's reply. Every check precedes the first change, so a rejected reply
// has no effect.
type journalAck struct {
	*ackOp
	queue     *Queue
	scheduler *jobs.Scheduler
	now       int64

	gone     bool      // the job has left the queue, and only its lease remains
	stopping bool      // the job is gone or has timed out, so the run may only save what it has finished
	savedAt  int64     // the time of the reply's append, once that is stored
	awaited  batchWait // the batches of journal.VerbAwait
}

// planJournal checks the reply of a workflow, appends its entries, and carries out its verb.
func (o *ackOp) planJournal(now int64) jobs.Result {
	a := journalAck{ackOp: o, queue: o.consumer.queue, scheduler: o.consumer.scheduler, now: now}
	if o.journal.Verb == journal.VerbDone && a.queue.journals.IsDigest(o.seq) {
		o.journal.RestartsIfUnread = true
	}
	attempt := a.scheduler.Attempt(o.seq)
	if !o.holdsLease(attempt) {
		return a.planWithoutLease()
	}
	a.gone = attempt.Gone
	a.stopping = attempt.Gone || o.hasTimedOut(now)
	appends := o.journal.Append != nil && (!a.gone || a.queue.journals.Has(o.seq)) // a failure job may keep the journal
	if appends {
		a.savedAt = a.queue.journals.SavedAt(o.seq, o.consumerSeq, o.journal.Append) // not 0 for a repeat
		appends = a.savedAt == 0
	}
	o.rejection = a.checkVerb()
	if o.rejection == "" && appends {
		o.rejection = a.checkAppend(o.journal.Append)
	}
	if o.rejection == "" && !a.gone {
		o.rejection = a.admitToQuota(a.stateGrowth())
	}
	if o.rejection != "" {
		return jobs.Result{Outcome: unchanged}
	}
	if appends {
		a.saveAppend(o.journal.Append)
	}
	return a.planVerb()
}

// planWithoutLease handles a reply that arrives after its lease has ended. It never appends the worker's entries.
func (a *journalAck) planWithoutLease() jobs.Result {
	journals := a.queue.journals
	suspended := a.consumerSeq != 0 && journals.SuspendedBy(a.seq) == a.consumerSeq
	entries := a.journal.Append
	repeats := entries == nil || entries.Count == 0 || journals.SavedAt(a.seq, a.consumerSeq, entries) != 0
	switch {
	case a.journal.Verb == journal.VerbWake:
		if m := a.queue.plannedMessage(a.seq); suspended && m != nil {
			a.queue.suspensions.wakeWithNote(m, journal.Note{Kind: "busy", MS: int64(a.journal.Number)})
		}
	case suspended && repeats && a.journal.Await.Suspend: // confirm the repeat of the reply that has suspended the job
	case a.journal.RestartsIfUnread || a.mayLoseMessages():
		return a.confirmEnded()
	case repeats || a.jobAndJournalAreGone():
		return a.planLate()
	default: // a late ack must not finish the job without its entries
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	return jobs.Result{Outcome: unchanged}
}

func (a *journalAck) jobAndJournalAreGone() bool {
	return a.queue.plannedMessage(a.seq) == nil && !a.queue.journals.Has(a.seq)
}

// checkVerb validates the part of the reply that follows its entries.
func (a *journalAck) checkVerb() (rejection string) {
	q := a.queue
	switch {
	case a.stopping:
		return ""
	case a.kind == replyWait:
		_, rejection = q.batches.prepareWait(a.seq, a.awaitedBatches)
	case a.journal.Await.HasAll && q.digests.CheckLevel() != nil:
		return jsapi.ReplyErrPrefix + q.digests.CheckLevel().Description
	case a.journal.Verb == journal.VerbAwait:
		a.awaited, rejection = q.batches.prepareWait(a.seq, a.journal.Await.Batches)
	case a.journal.Verb == journal.VerbRestart:
		return a.checkRestart()
	case a.journal.Verb == journal.VerbResults:
		return a.checkResults()
	}
	if a.steps == nil || rejection != "" {
		return rejection
	}
	if m := q.plannedMessage(a.seq); m != nil {
		rejection = a.steps.CheckDelivery(q.journals.WithArguments(m), q.sender.MaxPayload())
	}
	return rejection
}

// checkRestart validates that the job can still be delivered with its new arguments.
func (a *journalAck) checkRestart() (rejection string) {
	q := a.queue
	m := q.plannedMessage(a.seq)
	if m == nil {
		return jsapi.ReplyErrCancelled
	}
	freeBytes := q.sender.MaxPayload() - journal.DeliveryRoom - 2*len(m.Subject) // see jobs.Rules.WithNames
	if limit := int(q.stream.Config().MaxMsgSize); limit > 0 {
		freeBytes = min(freeBytes, limit)
	}
	return a.journal.CheckArguments(min(freeBytes-len(m.Header), jsapi.MaxJobValue))
}

func (a *journalAck) checkAppend(entries *journal.Append) (rejection string) {
	if !a.gone && !a.queue.batches.canAct(a.seq, entries) {
		return "-ERR batch changed"
	}
	return a.queue.journals.Check(a.seq, entries, a.queue.journalLimit(a.seq))
}

// saveAppend stores the entries, and carries out the options of the append.
func (a *journalAck) saveAppend(entries *journal.Append) {
	q := a.queue
	q.journals.Append(a.seq, a.consumerSeq, entries, a.now)
	startsJournal := entries.At == 0 && entries.Count > 0
	if startsJournal && !a.gone && q.steps.CheckpointSize(a.seq) == 0 {
		q.journals.SetVersion(a.seq, entries.Version)
	}
	q.journals.ReturnMessages(a.seq, entries, a.now)
	a.savedAt = a.now
	if a.gone {
		return
	}
	a.protectFromReplacement(entries)
	q.steps.Discard(a.seq, entries.Discard)
	q.batches.markActed(a.seq, entries)
	if entries.Progress {
		a.scheduler.RestartAttempts(a.seq)
	}
	for i, text := range entries.Errors {
		q.stats.countJob(a.seq, stats.Failed, 0)
		if len(entries.Errors)-i <= jsapi.MaxJobErrors {
			q.history.AddError(a.seq, jsapi.JobReasonNak, jobs.CutText(text, jsapi.MaxJobErrorBytes))
		}
	}
}

// planVerb carries out the part of the reply that follows its entries.
func (a *journalAck) planVerb() jobs.Result {
	if a.journal.Verb == journal.VerbDone && !a.gone {
		return a.finishWorkflow()
	}
	if a.stopping {
		result := a.planOrdinary(a.now)
		a.cancelled = a.gone && a.kind.continuesAttempt()
		return result
	}
	switch a.journal.Verb {
	case journal.VerbAwait:
		return a.awaitEvents()
	case journal.VerbRestart:
		return a.restartJob()
	case journal.VerbRead, journal.VerbResults:
		a.unconfirmed = a.entry != nil && a.entry.answersFull // the worker then asks again
		if !a.unconfirmed {
			a.readPage()
		}
	case journal.VerbPolicy:
		attempts, base, longest := a.scheduler.RetryPolicy(a.scheduler.Attempt(a.seq).Limits)
		a.answer = fmt.Appendf(nil, `+POLICY {"attempts":%d,"base":%d,"max":%d}`,
			attempts, base.Milliseconds(), longest.Milliseconds())
	case journal.VerbWake: // the job still has its lease, so there is nothing to wake
	default:
		return a.planPlainReply()
	}
	a.saveReport()
	return jobs.Result{Outcome: unchanged}
}

// planPlainReply handles entries that are followed by a reply which a plain task could also send, or by none.
func (a *journalAck) planPlainReply() jobs.Result {
	if a.steps != nil && a.steps.Signal != "" {
		return a.planSteps(a.now)
	}
	if a.kind == replyRenew {
		a.answer = strconv.AppendInt([]byte("+SAVED "), a.savedAt/int64(time.Millisecond), 10)
	}
	return a.planOrdinary(a.now)
}

// answerLimit returns the size up to which further journal lines or events are added to the answer.
func (a *journalAck) answerLimit() int {
	freeBytes := a.queue.sender.MaxPayload() / 2
	if a.entry != nil {
		freeBytes /= len(a.entry.message.entries)
	}
	return freeBytes
}

func (a *journalAck) checkResults() (rejection string) {
	c := a.queue.batches
	if !c.set.KeepsResultsFor(a.seq, c.batchOf(a.seq, a.journal.Batch)) {
		return fmt.Sprintf("%s: batch %.255q keeps no results for this job", jsapi.ReplyErrBadBatch, a.journal.Batch)
	}
	return ""
}

// readPage answers +RESULTS with a page of a batch's results, and +READ with a page of a journal.
func (a *journalAck) readPage() {
	if a.journal.Verb == journal.VerbResults {
		name := a.queue.batches.batchOf(a.seq, a.journal.Batch)
		page := a.queue.control.ResultsPage(name, uint64(a.journal.Number), a.answerLimit())
		text, _ := json.Marshal(page) // the fields of its errors were validated
		a.answer = append([]byte("+RESULTS "), text...)
		return
	}
	a.answer = []byte("+LINES\n")
	if a.journal.OfFailure {
		a.answer = a.queue.failures.links.Read(a.answer, a.seq, a.journal.Number, a.answerLimit())
		return
	}
	a.answer = a.queue.journals.Read(a.answer, a.seq, a.journal.Number, a.answerLimit())
	if !a.journal.Whole {
		a.answer = unset.OmitInSteps(a.answer)
	}
}

// awaitEvents answers +AWAIT with the events that have ended its waits. If there is none, it suspends the job if the reply
// asks for that.
func (a *journalAck) awaitEvents() jobs.Result {
	q := a.queue
	await := &a.journal.Await
	waits := await.Begin(cmp.Or(a.savedAt, a.now))
	waits.Shift(q.group.Clock.Timeline(), a.scheduler.Attempt(a.seq).Start)
	q.journals.AlignDeadlines(a.seq, waits, a.now)
	sources := journal.Sources{
		Signals: q.steps.Named(a.seq, waits.Signals()...), Mailbox: q.journals.Mailbox(a.seq),
		Ended: q.batches.set.Poll(a.seq, a.awaited.batches), Now: a.now, ListBytes: q.sender.MaxPayload() / 4,
	}
	defer q.batches.scheduleNextStep()
	answer, events := sources.Events(waits, a.savedAt, a.answerLimit())
	var awaitedMap *journal.Map
	if await.Suspend {
		awaitedMap = q.journals.AwaitedMap(a.seq, waits)
	}
	// If the map has already ended, the job runs again at once: its next lease shares this commit, but an append would not.
	mapDone := events > 0 && q.suspensions.saveMapOutcome(a.seq, awaitedMap) > 0
	hasEventsForWorker := events > 0 && !mapDone
	if !await.Suspend || hasEventsForWorker {
		a.answer = answer
		return a.planOrdinary(a.now)
	}
	if waits.Endless() && q.isSuperseded(a.seq) {
		return a.cancelSuperseded()
	}
	a.saveReport()
	if awaitedMap != nil {
		// The worker would report progress with the outcome. Attempts can be restarted only while there is a lease.
		a.scheduler.RestartAttempts(a.seq)
	}
	result := a.scheduler.Snooze(a.seq, a.consumerSeq, 0, a.now)
	if result.Outcome == jobs.Retrying && !mapDone {
		q.journals.AlignAsks(a.seq, sources.Mailbox, waits, a.now)
		a.scheduler.Move(&a.awaited.job, q.journals.Suspend(a.seq, a.consumerSeq, waits), a.now)
		if len(a.awaited.batches) > 0 {
			q.batches.set.SuspendAny(a.seq, a.awaited.batches, a.now)
		}
	}
	return result
}

// restartJob ends the lease, and makes the job ready with a new journal and fresh attempts.
func (a *journalAck) restartJob() jobs.Result {
	q := a.queue
	if q.isSuperseded(a.seq) {
		return a.cancelSuperseded()
	}
	a.saveReport()
	a.scheduler.RestartAttempts(a.seq)
	result := a.scheduler.Snooze(a.seq, a.consumerSeq, 0, a.now)
	if result.Outcome != jobs.Retrying {
		return result
	}
	a.restarted = true
	round := &a.journal.Round
	if a.journal.Verb == journal.VerbDone {
		q.journals.RestartForUnread(a.seq, round.Version, a.now)
	} else {
		q.journals.Restart(a.seq, a.journal.Arguments, round.Version, a.now)
	}
	q.steps.Save(a.seq, nil)
	q.consumeSignals(a.seq, round.Consumed)
	q.batches.set.RememberChildren(a.seq)
	q.batches.set.Restart(a.seq, a.now)
	q.batches.scheduleNextStep()
	return result
}
