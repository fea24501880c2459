package deadletter

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// skipCause is why a redrive leaves a letter in the dead-letter stream. See jsapi.RedriveSkips.
type skipCause uint8

const (
	skipNone skipCause = iota
	skipNotAccepted
	skipDuplicate
	skipForgotten
	skipCancelled
	skipHandled
	skipFailureTask
	skipChildren
	skipReplay
	skipSuperseded
	skipDone
	skipCauses // the number of causes
)

// skipCounts counts letters by cause.
type skipCounts [skipCauses]uint64

// toResponse returns the counts for a reply.
func (c *skipCounts) toResponse() jsapi.RedriveSkips {
	return jsapi.RedriveSkips{
		NotAccepted: c[skipNotAccepted], Duplicate: c[skipDuplicate],
		BatchForgotten: c[skipForgotten], BatchCancelled: c[skipCancelled],
		Handled: c[skipHandled], FailureTask: c[skipFailureTask], Children: c[skipChildren], Replay: c[skipReplay],
		Superseded: c[skipSuperseded], Done: c[skipDone],
	}
}

// explain returns the cause of a result of jobOf as a clause.
func (c skipCause) explain() string {
	return [skipCauses]string{
		skipNotAccepted: "the queue no longer accepts its subject, size or headers",
		skipDuplicate:   "another job has its ID or unique name",
		skipForgotten:   "its batch was forgotten",
		skipCancelled:   "its batch was cancelled",
		skipHandled:     "its parent has handled the failure",
		skipFailureTask: "its failure task has not ended, or may have undone its steps",
		skipDone:        "it has the unread messages of a job that is done",
	}[c]
}

// jobOf returns the job that a letter becomes if the queue has space, or why the letter is skipped. oldSeq is the sequence
// that its job had.
func (q *Queue) jobOf(letter *record.Message, oldSeq uint64, how options) (*record.Message, skipCause) {
	job := &record.Message{Subject: letter.Subject, Header: jobHeader(letter.Header), Payload: letter.Payload}
	switch {
	case headerNumber(letter.Header, HdrUnreadOf) != 0 && q.Journals().HasOnlyPassedOnMessages(letter.Seq):
		return nil, skipDone
	case how.force:
	case q.hasLostID(oldSeq, job):
		return nil, skipDuplicate
	case !how.reopens && q.jobs.Handled(oldSeq, job):
		return nil, skipHandled
	case hasFailureJob(letter) && !how.restart && !q.canFollowFailureJob(letter):
		return nil, skipFailureTask
	}
	revival := q.jobs.CanRedrive(oldSeq, job)
	if revival == batches.Forgotten && headerText(letter.Header, jsapi.HdrDeadReason) != jsapi.JobReasonDependency {
		job.Header = jobs.WithoutWait(job.Header) // it has run, so its wait was over
		revival = q.jobs.CanRedrive(oldSeq, job)
	}
	switch revival {
	case batches.Forgotten:
		return nil, skipForgotten
	case batches.Cancelled:
		return nil, skipCancelled
	default:
		return job, q.checkBesideReplacement(letter, job, how)
	}
}

// canFollowFailureJob reports whether a letter's job can run again although it has a failure job. That needs a job without
// saved steps, of which the failure job cannot have undone any, and a failure job that will not run later.
func (q *Queue) canFollowFailureJob(letter *record.Message) bool {
	letters, _ := q.letterStream()
	hasSteps := steps.HasCheckpoint(savedBlob(letters.Plan(), letter.Seq).Get()) || q.Journals().Entries(letter.Seq) > 0
	failed, failureJob := headerNumber(letter.Header, jsapi.HdrDeadSequence), headerNumber(letter.Header, hdrFailure)
	return !hasSteps && q.isPastFailureJob(failed, failureJob)
}

// mayBeUndone reports whether the kept job seq has a failure job that may have undone its steps, or may still run.
func (q *Queue) mayBeUndone(seq uint64) bool {
	failureJob := q.stores.Failures.FailureSeq(seq)
	return failureJob != 0 && (q.jobs.HasSaved(seq) || !q.isPastFailureJob(seq, failureJob))
}

// isPastFailureJob reports whether the failure job of the job failed will not run again.
func (q *Queue) isPastFailureJob(failed, failureJob uint64) bool {
	if ended, known := q.jobs.HasEnded(failureJob); known {
		return ended
	}
	from, _ := q.letterStream()
	return !storesOf(from.Plan()).Failures.MayDescribe(failed)
}

// checkBesideReplacement is checkAccepted. But a digest, or a debounced workflow that must finish, continues beside a later
// job that has its unique name, so it removes that name from the job.
func (q *Queue) checkBesideReplacement(letter, job *record.Message, how options) skipCause {
	cause := checkAccepted(q.stream, job)
	if cause != skipDuplicate || how.restart || !hasJournal(letter) {
		return cause
	}
	journals := q.Journals()
	finishesDebounced := jobs.Replaces(job.Header) && journals.FinishesIfReplaced(letter.Seq)
	if !finishesDebounced && !journals.IsDigest(letter.Seq) {
		return cause
	}
	job.Header = jobs.WithoutHeaders(job.Header, jsapi.HdrJobUnique, jsapi.HdrJobReplace, jsapi.HdrJobMaxDelay)
	return checkAccepted(q.stream, job)
}

// checkKept is checkAccepted for the kept job seq.
func (q *Queue) checkKept(seq uint64, job *record.Message) skipCause {
	if q.hasLostID(seq, job) {
		return skipDuplicate
	}
	return checkAccepted(q.stream, job)
}

// checkAccepted returns why the queue would never store a job or sees it as a duplicate, or skipNone.
func checkAccepted(queue *leader.Stream, job *record.Message) skipCause {
	cfg := queue.Config()
	if !StoresSubject(cfg, job.Subject) || exceedsLimit(uint64(len(job.Header)+len(job.Payload)), int64(cfg.MaxMsgSize)) ||
		exceedsLimit(plan.StoredSize(job.Subject, job.Header, job.Payload), cfg.MaxBytes) {
		return skipNotAccepted
	}
	switch duplicateOf, err := queue.Target.CheckJob(queue.Plan(), job.Subject, job.Header, job.Payload); {
	case err != nil:
		return skipNotAccepted
	case duplicateOf != 0 || queue.Target.HoldsID(queue.Plan(), job.Subject, job.Header):
		return skipDuplicate
	}
	return skipNone
}

// StoresSubject reports whether a subject matches the stream's subjects, or could be a result of its subject transform.
func StoresSubject(cfg *jsapi.StreamConfig, subject string) bool {
	if slices.ContainsFunc(cfg.Subjects, func(filter string) bool { return jsapi.SubjectMatches(filter, subject) }) {
		return true
	}
	t := cfg.SubjectTransform
	if t == nil || t.Destination == "" {
		return false
	}
	if i := strings.IndexAny(t.Destination, "{$>"); i >= 0 {
		return strings.HasPrefix(subject, t.Destination[:i])
	}
	return subject == t.Destination
}
