package jobqueue

import (
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// finishWorkflow handles +DONE. If the job's mailbox has unread messages, they restart the job, kill it, or are reported to
// its worker. A message that is sent after this commit is rejected, because the job has ended.
func (a *journalAck) finishWorkflow() (result jobs.Result) {
	unread := a.queue.journals.Mailbox(a.seq).Unread()
	outcome := "done"
	switch {
	case unread == nil || !a.journal.RestartsIfUnread:
		result = a.planOrdinary(a.now)
	case a.queue.journals.IgnoredUnread(a.seq):
		result = a.killForUnread(unread)
		outcome = "dead"
	default:
		result = a.restartJob()
		outcome = "restarted"
	}
	if unread != nil && result.Outcome != jobs.Gone {
		topics, _ := json.Marshal(unread) // texts and numbers
		a.answer = fmt.Appendf(nil, `+UNREAD {"outcome":%q,"topics":%s}`, outcome, topics)
	}
	return result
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

// confirmEnded handles a late +DONE with the option on_unread, and confirms it only if the job has ended without dying.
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
