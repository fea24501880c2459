package deadletter

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs/defaultid"
	"github.com/holdfast-mq/holdfast/ingress/jobs/failure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/kept"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// hdrJournal marks a letter that has rows in the Stores of the dead-letter stream.
	hdrJournal = jsapi.HdrDeadPrefix + "Journal"
	// hdrFailure has the sequence of the job's failure job.
	hdrFailure = jsapi.HdrDeadPrefix + "Failure"
	// hdrVersion has the version of a workflow, unless that is 0.
	hdrVersion = jsapi.HdrDeadPrefix + "Version"
)

// Stores hold the journals, mailboxes and failure records of one stream. A letter has a copy of its job's, because it
// outlasts a purge or the deletion of its queue.
type Stores struct {
	Journals *journal.Store
	Failures *failure.Store
	Kept     *kept.Store     // only of the queue
	IDs      *defaultid.Rule // likewise
}

// storesOf returns the Stores of a dead-letter stream. They are valid until a letter is removed.
func storesOf(letters *plan.Stream) Stores {
	journals := journal.Load(letters.JobRows(wholeStream))
	return Stores{Journals: journals, Failures: failure.Load(letters.JobRows(wholeStream), journals)}
}

func hasJournal(letter *record.Message) bool { return headerText(letter.Header, hdrJournal) != "" }

func hasFailureJob(letter *record.Message) bool { return headerNumber(letter.Header, hdrFailure) != 0 }

// copyJournal copies the journal and the failure record of the job seq to its letter, and returns their size.
func (q *Queue) copyJournal(seq uint64, letters *plan.Stream, letter uint64) uint64 {
	to := storesOf(letters)
	return q.stores.Journals.CopyTo(to.Journals, seq, letter) + q.stores.Failures.CopyTo(to.Failures, seq, letter)
}

// restoreJournal reverses copyJournal for the job seq, which a redrive has just stored.
func (q *Queue) restoreJournal(s *step, letter *record.Message, seq uint64, how options) {
	from, journals := storesOf(s.from.Plan()), q.stores.Journals
	s.bytes += from.Failures.CopyTo(q.stores.Failures, letter.Seq, seq)
	if how.restart {
		return
	}
	s.bytes += from.Journals.CopyTo(journals, letter.Seq, seq)
	if journals.Entries(seq) == 0 {
		return
	}
	journals.Note(seq, journal.Note{Kind: "redrive"}, s.planner.Now())
	if how.retryFailed {
		journals.Retry(seq, q.replayOf(letter, &s.bytes).Fatal, s.planner.Now())
	}
	for _, name := range how.forget {
		journals.Note(seq, journal.Note{Kind: "forget", Name: name}, s.planner.Now())
	}
}

// Journals returns the journals of the dead-letter stream, which are keyed by the letters' sequences. It may be called
// only after Get has returned a letter.
func (q *Queue) Journals() *journal.Store {
	from, _ := q.letterStream()
	return journal.Load(from.Plan().JobRows(wholeStream))
}
