package jobqueue

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/journal"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// parseJournal reads the workflow part of a reply: journal entries to append, and a verb such as +AWAIT. It returns the
// ordinary reply that follows that part.
func (o *ackOp) parseJournal(body []byte) (rest []byte, rejection string) {
	q := o.j.q
	o.journal, rest, rejection = journal.ParseReply(body)
	if o.journal == nil || rejection != "" {
		return rest, rejection
	}
	o.ack = jsapi.ParseAck(rest)
	switch {
	case !q.g.hasLevel(feature.Workflows) || o.ack.Kind == jsapi.AckNext,
		o.journal.UsesOptions() && !q.g.hasLevel(feature.WorkflowOptions):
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
	q     *Queue
	sched *jobs.Scheduler
	now   int64

	gone     bool  // the job has left the queue, and only its lease remains
	stopping bool  // the job is gone or has timed out, so the run may only save what it has finished
	saved    int64 // the time of the reply's append, once that is stored
	awaited  step  // the batches of journal.VerbAwait
}

// planJournal checks the reply of a workflow, appends its entries, and carries out its verb.
func (o *ackOp) applyJournal(now int64) jobs.Result {
	a := journalAck{ackOp: o, q: o.j.q, sched: o.j.sched, now: now}
	attempt := a.sched.Attempt(o.seq)
	if !o.holdsLease(attempt) {
		return a.applyWithoutLease()
	}
	a.gone = attempt.Gone
	a.stopping = attempt.Gone || o.hasTimedOut(now)
	appends := o.journal.Append != nil && (!a.gone || a.q.journals.Has(o.seq))
	if appends {
		a.saved = a.q.journals.SavedAt(o.seq, o.consumerSeq, o.journal.Append) // not 0 if the worker repeats the append
		appends = a.saved == 0
	}
	o.rejection = a.checkRest()
	if o.rejection == "" && appends {
		o.rejection = a.checkAppend(o.journal.Append)
	}
	if o.rejection == "" && !a.gone {
		o.rejection = a.checkQuota(a.growth())
	}
	if o.rejection != "" {
		return jobs.Result{Outcome: unchanged}
	}
	if appends {
		a.saveAppend(o.journal.Append)
	}
	return a.applyRest()
}

// planWithoutLease handles a reply that arrives after its lease has ended. It never appends the worker's entries.
func (a *journalAck) applyWithoutLease() jobs.Result {
	journals := a.q.journals
	suspended := a.consumerSeq != 0 && journals.SuspendedBy(a.seq) == a.consumerSeq
	entries := a.journal.Append
	repeats := entries == nil || entries.Count == 0 || journals.SavedAt(a.seq, a.consumerSeq, entries) != 0
	switch {
	case a.journal.Verb == journal.VerbWake:
		if m := a.q.s.Planned(a.seq); suspended && m != nil {
			a.q.suspensions.interrupt(m, journal.Note{Kind: "busy", MS: int64(a.journal.Number)})
		}
	case suspended && repeats && a.journal.Await.Suspend: // confirm the repeat of the reply that has suspended the job
	case a.journal.RestartsIfUnread:
		return a.confirmEnded()
	case repeats || a.q.s.Planned(a.seq) == nil && !journals.Has(a.seq):
		return a.applyLate()
	default: // a late ack must not finish the job without its entries
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	return jobs.Result{Outcome: unchanged}
}

// checkVerb validates the part of the reply that follows its entries.
func (a *journalAck) checkRest() (rejection string) {
	q := a.q
	switch {
	case a.stopping:
		return ""
	case a.wait != nil:
		_, rejection = q.workflows.stepOf(a.seq, a.wait)
	case a.journal.Verb == journal.VerbAwait:
		a.awaited, rejection = q.workflows.stepOf(a.seq, a.journal.Await.Batches)
	case a.journal.Verb == journal.VerbRestart:
		return a.checkRestart()
	case a.journal.Verb == journal.VerbResults:
		return a.checkResults()
	}
	if a.steps == nil || rejection != "" {
		return rejection
	}
	if m := q.s.Planned(a.seq); m != nil {
		rejection = a.steps.CheckDelivery(q.journals.WithArguments(m), q.out.MaxPayload())
	}
	return rejection
}

// checkRestart validates that the job can still be delivered with its new arguments.
func (a *journalAck) checkRestart() (rejection string) {
	q := a.q
	m := q.s.Planned(a.seq)
	if m == nil {
		return jsapi.ReplyErrCancelled
	}
	room := q.out.MaxPayload() - journal.DeliveryRoom - 2*len(m.Subject) // see jobs.Rules.WithNames
	if limit := int(q.st.Config().MaxMsgSize); limit > 0 {
		room = min(room, limit)
	}
	return a.journal.CheckArguments(room - len(m.Header))
}

func (a *journalAck) checkAppend(entries *journal.Append) (rejection string) {
	if !a.gone && !a.q.workflows.canAct(a.seq, entries) {
		return "-ERR batch changed"
	}
	return a.q.journals.Check(a.seq, entries)
}

// saveAppend stores the entries, and carries out the options of the append.
func (a *journalAck) saveAppend(entries *journal.Append) {
	q := a.q
	q.journals.Append(a.seq, a.consumerSeq, entries, a.now)
	if entries.At == 0 && entries.Count > 0 && !a.gone && q.steps.CheckpointSize(a.seq) == 0 {
		q.journals.SetVersion(a.seq, entries.Version)
	}
	a.saved = a.now
	if a.gone {
		return
	}
	q.steps.Discard(a.seq, entries.Discard)
	q.workflows.markActed(a.seq, entries)
	if entries.Progress {
		a.sched.RestartAttempts(a.seq)
	}
	for i, text := range entries.Errors {
		q.stats.countJob(a.seq, stats.Failed, 0)
		if len(entries.Errors)-i <= jsapi.MaxJobErrors {
			q.history.AddError(a.seq, jsapi.JobReasonNak, jobs.CutText(text, jsapi.MaxJobErrorBytes))
		}
	}
}

// planVerb carries out the part of the reply that follows its entries.
func (a *journalAck) applyRest() jobs.Result {
	if a.journal.Verb == journal.VerbDone && !a.gone {
		return a.finishWorkflow()
	}
	if a.stopping {
		result := a.apply(a.now)
		a.cancelled = a.gone && (a.ack.Kind == jsapi.AckProgress || a.snooze || a.wait != nil)
		return result
	}
	switch a.journal.Verb {
	case journal.VerbAwait:
		return a.awaitEvents()
	case journal.VerbRestart:
		return a.restartJob()
	case journal.VerbRead, journal.VerbResults:
		a.silent = a.entry != nil && a.entry.noRoom // the worker then asks again
		if !a.silent {
			a.readPage()
		}
	case journal.VerbPolicy:
		attempts, base, longest := a.sched.RetryPolicy(a.q.readJob(a.seq).Limits)
		a.signal = fmt.Appendf(nil, `+POLICY {"attempts":%d,"base":%d,"max":%d}`,
			attempts, base.Milliseconds(), longest.Milliseconds())
	case journal.VerbWake: // the job still has its lease, so there is nothing to wake
	default:
		return a.applyPlainReply()
	}
	a.takeNotes()
	return jobs.Result{Outcome: unchanged}
}

// planPlainReply handles entries that are followed by a reply which a plain task could also send, or by none.
func (a *journalAck) applyPlainReply() jobs.Result {
	if a.steps != nil && a.steps.Signal != "" {
		return a.applySteps(a.now)
	}
	if a.ack.Kind == jsapi.AckProgress {
		a.signal = strconv.AppendInt([]byte("+SAVED "), a.saved/int64(time.Millisecond), 10)
	}
	return a.apply(a.now)
}

// answerLimit returns the size up to which further journal lines or events are added to the answer.
func (a *journalAck) answerRoom() int {
	room := a.q.out.MaxPayload() / 2
	if a.entry != nil {
		room /= len(a.entry.of.entries)
	}
	return room
}

func (a *journalAck) checkResults() (rejection string) {
	w := a.q.workflows
	if !w.batches.KeepsResultsFor(a.seq, w.batchOf(a.seq, a.journal.Batch)) {
		return fmt.Sprintf("%s: batch %.255q keeps no results for this job", jsapi.ReplyErrBadBatch, a.journal.Batch)
	}
	return ""
}

// readPage answers +RESULTS with a page of a batch's results, and +READ with a page of a journal.
func (a *journalAck) readPage() {
	if a.journal.Verb == journal.VerbResults {
		name := a.q.workflows.batchOf(a.seq, a.journal.Batch)
		page := a.q.control.ResultsPage(name, uint64(a.journal.Number), a.answerRoom())
		text, _ := json.Marshal(page) // the fields of its errors were validated
		a.signal = append([]byte("+RESULTS "), text...)
		return
	}
	a.signal = []byte("+LINES\n")
	if a.journal.OfFailure {
		a.signal = a.q.failures.links.Read(a.signal, a.seq, a.journal.Number, a.answerRoom())
	} else {
		a.signal = a.q.journals.Read(a.signal, a.seq, a.journal.Number, a.answerRoom())
	}
}

// awaitEvents answers +AWAIT with the events that have ended its waits. If there is none, it suspends the job if the reply
// asks for that.
func (a *journalAck) awaitEvents() jobs.Result {
	q := a.q
	await := &a.journal.Await
	waits := await.Begin(cmp.Or(a.saved, a.now))
	waits.Shift(q.g.Clock.Timeline(), a.sched.Attempt(a.seq).Start)
	sources := journal.Sources{
		Signals: q.steps.Signals(a.seq), Mailbox: q.journals.Mailbox(a.seq),
		Ended: q.workflows.batches.Poll(a.seq, a.awaited.batches), Now: a.now,
	}
	defer q.workflows.changed()
	answer, events := sources.Events(waits, a.saved, a.answerRoom())
	var awaitedMap *journal.Map
	if await.Suspend {
		awaitedMap = q.journals.AwaitedMap(a.seq, waits)
	}
	// If the map has already ended, the job runs again at once: its next lease shares this commit, but an append would not.
	mapDone := events > 0 && q.suspensions.saveMapOutcome(a.seq, awaitedMap) > 0
	if !await.Suspend || events > 0 && !mapDone {
		a.signal = answer
		return a.apply(a.now)
	}
	a.takeNotes()
	if awaitedMap != nil {
		// The worker would report progress with the outcome. Attempts can be restarted only while there is a lease.
		a.sched.RestartAttempts(a.seq)
	}
	result := a.sched.Snooze(a.seq, a.consumerSeq, 0, a.now)
	if result.Outcome == jobs.Retrying && !mapDone {
		a.sched.Move(&a.awaited.job, q.journals.Suspend(a.seq, a.consumerSeq, waits), a.now)
		if len(a.awaited.batches) > 0 {
			q.workflows.batches.SuspendAny(a.seq, a.awaited.batches, a.now)
		}
	}
	return result
}

// restartJob ends the lease, and makes the job ready with a new journal and fresh attempts.
func (a *journalAck) restartJob() jobs.Result {
	q := a.q
	a.takeNotes()
	a.sched.RestartAttempts(a.seq)
	result := a.sched.Snooze(a.seq, a.consumerSeq, 0, a.now)
	if result.Outcome != jobs.Retrying {
		return result
	}
	round := &a.journal.Round
	if a.journal.Verb == journal.VerbDone {
		q.journals.RestartForUnread(a.seq, round.Version, a.now)
	} else {
		q.journals.Restart(a.seq, a.journal.Arguments, round.Version, a.now)
	}
	q.steps.Save(a.seq, nil)
	q.steps.Discard(a.seq, round.Consumed)
	if q.g.hasLevel(feature.WorkflowOptions) {
		q.workflows.batches.RememberChildren(a.seq)
	}
	q.workflows.batches.Restart(a.seq, a.now)
	q.workflows.changed()
	return result
}
