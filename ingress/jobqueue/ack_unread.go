package jobqueue

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// unreadAnswer reports to a worker what its +DONE has done with the job's unread messages.
type unreadAnswer struct {
	Outcome string         `json:"outcome"`
	Topics  map[string]int `json:"topics"`
	// DeadJob is the job whose dead letter has the messages.
	DeadJob uint64 `json:"dead_job,omitempty"`
}

// finishWorkflow handles +DONE. If the job's mailbox has unread messages, they make the job run again, become a dead letter,
// or kill the job. A message that is sent after the commit that ends the job is rejected.
func (a *journalAck) finishWorkflow() (result jobs.Result) {
	q := a.queue
	answer := unreadAnswer{Outcome: "done", Topics: q.journals.Mailbox(a.seq).Unread()}
	switch {
	case answer.Topics == nil:
		return a.planOrdinary(a.now)
	case !a.journal.RestartsIfUnread || q.isSuperseded(a.seq): // a restart would undo the finished work of such a job
		result = a.finishWithUnread(&answer)
	case q.journals.IgnoredUnread(a.seq):
		result = a.killForUnread(answer.Topics)
		answer.Outcome = "dead"
	default:
		result = a.restartJob()
		answer.Outcome = "restarted"
	}
	if result.Outcome != jobs.Gone {
		text, _ := json.Marshal(answer) // texts and numbers
		a.answer = append([]byte("+UNREAD "), text...)
	}
	return result
}

// finishWithUnread lets the job run again if its last call has just missed a message. That cannot loop, because each such
// run takes a message. Otherwise the job is done, and the messages of the topics that it has awaited become a dead letter.
func (a *journalAck) finishWithUnread(answer *unreadAnswer) jobs.Result {
	q := a.queue
	if !a.holdsLease(a.scheduler.Attempt(a.seq)) {
		return a.planOrdinary(a.now)
	}
	receives := q.journals.Receives(a.seq)
	if !a.canWithdraw(receives.TimedOut, answer.Topics) {
		a.unreadSeq = q.storeUnreadLetter(a.seq, receives.Unread(q.journals.Mailbox(a.seq)))
		answer.DeadJob = a.unreadSeq
		return a.planOrdinary(a.now)
	}
	a.saveReport()
	q.journals.Withdraw(a.seq, receives.TimedOut, a.now)
	answer.Outcome = "restarted" // workers know no other outcome of a job that continues
	return a.scheduler.Snooze(a.seq, a.consumerSeq, 0, a.now)
}

// canWithdraw reports whether the job can repeat a wait that has timed out, and would then get a message. wait may be nil.
func (a *journalAck) canWithdraw(wait *journal.MessageWait, unread map[string]int) bool {
	q := a.queue
	if wait == nil || !slices.ContainsFunc(wait.Topics, func(topic string) bool { return unread[topic] > 0 }) {
		return false
	}
	// A signal's deadline is strict, so a late one must not get a second chance.
	hasLateSignal := len(q.steps.Named(a.seq, wait.Signals...)) > 0
	return !hasLateSignal && q.journals.CanWithdraw(a.seq) && !q.isInLastAttempt(a.seq)
}

// mayLoseMessages reports whether a reply without a lease is a +DONE that must not finish its job. The job has messages that
// its next run or its dead letter must get, or the reply may be the repeat of one that has withdrawn a timeout.
func (a *journalAck) mayLoseMessages() bool {
	q := a.queue
	if a.journal.Verb != journal.VerbDone {
		return false
	}
	if q.plannedMessage(a.seq) != nil {
		return q.journals.HasWithdrawn(a.seq) || q.journals.Mailbox(a.seq).Unread() != nil
	}
	dead := q.history.RecordIf(a.seq, jsapi.JobDead)
	return dead != nil && dead.Unread != nil
}

// killForUnread kills a job that was restarted for its messages and has received none, because it would restart for ever.
func (a *journalAck) killForUnread(unread map[string]int) jobs.Result {
	topics, _ := json.Marshal(unread) // texts and numbers
	text := fmt.Sprintf("unread messages: the workflow was restarted for its messages, but ended again without receiving "+
		"one of %.1024s. Let it receive these topics, and redrive it", topics)
	a.saveReport()
	a.queue.history.AddError(a.seq, jsapi.JobReasonTerm, text)
	a.diesUnread = true
	return a.scheduler.Term(a.seq, a.consumerSeq, text, a.now)
}

// planLate handles a reply without new entries whose lease has ended. A late ack can still finish the job.
func (a *journalAck) planLate() jobs.Result {
	if a.journal.Verb == journal.VerbDone {
		return a.finishWorkflow()
	}
	return a.planOrdinary(a.now)
}

// confirmEnded handles a late +DONE that could lose messages, and confirms it only if the job has ended without dying.
// Unlike a late ack it changes nothing: it may repeat a reply that has restarted the job, and a dead letter may hold unread
// messages.
func (a *journalAck) confirmEnded() jobs.Result {
	q := a.queue
	if q.plannedMessage(a.seq) != nil || q.failures.links.FailureSeq(a.seq) != 0 {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	if record := q.history.Record(a.seq); record != nil && record.State == jsapi.JobDead {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	return jobs.Result{Outcome: jobs.Gone}
}
