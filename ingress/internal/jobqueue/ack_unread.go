package jobqueue

import (
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// finishWorkflow applies journal.VerbDone. A message that was confirmed before this commit restarts the job, kills it, or is
// reported to its worker. A later one finds the job ended.
func (a *journalAck) finishWorkflow() (result jobs.Result) {
	unread := a.q.journals.Mailbox(a.seq).Unread()
	outcome := "done"
	switch {
	case unread == nil || !a.journal.RestartsIfUnread:
		result = a.apply(a.now)
	case a.q.journals.IgnoredUnread(a.seq):
		result = a.killForUnread(unread)
		outcome = "dead"
	default:
		result = a.restartJob()
		outcome = "restarted"
	}
	if unread != nil && result.Outcome != jobs.Gone {
		topics, _ := json.Marshal(unread) // texts and numbers
		a.signal = fmt.Appendf(nil, `+UNREAD {"outcome":%q,"topics":%s}`, outcome, topics)
	}
	return result
}

func (a *journalAck) killForUnread(unread map[string]int) jobs.Result {
	topics, _ := json.Marshal(unread) // texts and numbers
	text := fmt.Sprintf("unread messages: the workflow was restarted for its messages, but ended again without receiving "+
		"one of %.1024s. Let it receive these topics, and redrive it", topics)
	a.takeNotes()
	a.q.history.AddError(a.seq, jsapi.JobReasonTerm, text)
	a.diesUnread = true
	return a.sched.Term(a.seq, a.consumerSeq, text, a.now)
}

// applyLate is apply for the reply of a workflow whose lease has ended.
func (a *journalAck) applyLate() jobs.Result {
	if a.journal.Verb == journal.VerbDone {
		return a.finishWorkflow()
	}
	return a.apply(a.now)
}

// confirmEnded answers a journal.VerbDone that may restart its job, after its lease. Unlike an ack it changes nothing:
// it may be the repeat of one that has restarted the job, and a dead letter may hold messages.
func (a *journalAck) confirmEnded() jobs.Result {
	q := a.q
	if q.s.Planned(a.seq) != nil || q.failures.links.FailureSeq(a.seq) != 0 {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	if record := q.history.Record(a.seq); record != nil && record.State == jsapi.JobDead {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	return jobs.Result{Outcome: jobs.Gone}
}
