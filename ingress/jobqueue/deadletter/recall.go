package deadletter

import (
	"maps"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// recallWindow is how many of the newest letters a late ack can find.
const recallWindow = 16 << 10

// Recall handles the ack of a job that has left the queue. If the job died before its worker could finish it, the ack
// removes its dead letter. done is called once that is applied, and not at all if the term ends first. Its outcome is
// Finished if the letter was removed, LeaseLost if it must stay, and Unknown if there is none. removed is called with
// the letter while its removal is planned.
func (q *Queue) Recall(ack *jsapi.AckReply, removed func(*record.Message), done func(jobs.Outcome)) {
	if q.TargetName() == "" || q.hasNoLetter(ack.StreamSeq) {
		done(jobs.Unknown)
		return
	}
	op := &recallOp{queue: q, ack: *ack, removed: removed, done: done}
	op.Lane = ^q.stream.Row.ID // the planner's lane of the other replies, so it does not wait behind background work
	q.submitWhenLoaded(op)
}

// hasNoLetter reports whether the index is complete and lacks a job. This is the fast path for the acks that workers
// repeat under overload. An operation for each would make a repeat slower than the ack that timed out, and so sustain
// the overload.
func (q *Queue) hasNoLetter(seq uint64) bool {
	to, _ := q.letterStream()
	if to == nil || q.stream.Detached {
		return false
	}
	letters, x := to.Plan(), &q.letters
	_, found := x.byJob[seq]
	if found || letters == nil {
		return false
	}
	indexIsComplete := x.stream == uint64(letters.ID) && x.next > letters.State().LastSeq
	return indexIsComplete
}

// letterIndex finds the newest applied letters by the sequences of their jobs. It is filled only when an ack needs it.
type letterIndex struct {
	stream uint64 // id of the dead-letter stream
	next   uint64 // the first letter that is not indexed
	byJob  map[uint64]uint64
}

// update indexes one step of letters, and reports whether the index is complete.
func (x *letterIndex) update(letters *plan.Stream) bool {
	if x.byJob == nil || x.stream != uint64(letters.ID) {
		*x = letterIndex{stream: uint64(letters.ID), byJob: make(map[uint64]uint64)}
	}
	state := letters.Applied()
	first := max(state.FirstSeq, state.LastSeq+1-min(state.LastSeq, recallWindow))
	if len(x.byJob) > 2*recallWindow {
		maps.DeleteFunc(x.byJob, func(_, letter uint64) bool { return letter < first })
	}
	x.next = max(x.next, first)
	for read, bytes := 0, 0; x.next <= state.LastSeq && read < stepMessages && bytes < plan.StepBytes; read++ {
		if m := letters.Get(x.next); m != nil {
			x.byJob[headerNumber(m.Header, jsapi.HdrDeadSequence)] = m.Seq
			if done := headerNumber(m.Header, HdrUnreadOf); done != 0 {
				x.byJob[done] = m.Seq
			}
			bytes += len(m.Header) + len(m.Payload)
		}
		x.next++
	}
	return x.next > state.LastSeq
}

func headerText(header []byte, name string) string {
	value, _ := jsapi.HeaderGet(header, name)
	return string(value)
}

func headerNumber(header []byte, name string) uint64 {
	n, _ := strconv.ParseUint(headerText(header, name), 10, 64)
	return n
}

// recallOp is a Recall. It is submitted again until the index is complete.
type recallOp struct {
	plan.OpBase
	queue   *Queue
	ack     jsapi.AckReply
	removed func(letter *record.Message)
	done    func(jobs.Outcome)

	// Results of Plan.
	more   bool
	result jobs.Outcome
}

// Plan implements plan.Op.
func (o *recallOp) Plan(*plan.Planner) uint64 {
	o.more, o.result = false, jobs.Unknown
	to, _ := o.queue.letterStream()
	if to == nil || o.queue.stream.Detached {
		return 0
	}
	letters := to.Plan()
	o.more = !o.queue.letters.update(letters)
	if o.more {
		return 0
	}
	seq, ok := o.queue.letters.byJob[o.ack.StreamSeq]
	if !ok {
		return 0
	}
	switch m := letters.Planned(seq); {
	case m == nil || !o.isOwnJob(m.Header): // the job has no letter
	case to.Config().DenyDelete || o.causedDeath(m.Header) || hasFailureJob(m) || o.hasUnreadOfDigest(m): // it must stay
		o.result = jobs.LeaseLost
	default:
		letters.Remove(seq)
		o.removed(m)
		o.result = jobs.Finished
	}
	return to.DependsOn()
}

// hasUnreadOfDigest reports whether a letter keeps messages that publishes have carried.
func (o *recallOp) hasUnreadOfDigest(letter *record.Message) bool {
	if !hasJournal(letter) {
		return false
	}
	journals := o.queue.Journals()
	return journals.IsDigest(letter.Seq) && journals.Mailbox(letter.Seq).Unread() != nil
}

// isOwnJob reports whether a letter belongs to the acked job, and not to a job with the same sequence in an earlier
// queue of the same name.
func (o *recallOp) isOwnJob(letter []byte) bool {
	published, err := time.Parse(time.RFC3339Nano, headerText(letter, jsapi.HdrDeadPublished))
	return err == nil && published.UnixNano() == o.ack.Timestamp
}

// causedDeath reports whether the letter was made by a nak or term of the very delivery that is now acked.
func (o *recallOp) causedDeath(letter []byte) bool {
	reason := headerText(letter, jsapi.HdrDeadReason)
	return reason != jsapi.JobReasonAckWait && reason != jsapi.JobReasonTimeout &&
		headerNumber(letter, jsapi.HdrDeadDeliveries) <= o.ack.Delivered
}

// Done implements plan.Op.
func (o *recallOp) Done(*plan.Planner) {
	if o.more {
		o.queue.submitWhenLoaded(o)
		return
	}
	o.done(o.result)
}

// Fail implements plan.Op. It sends no answer, because the outcome is unknown. After a timeout, Done may still answer.
// Otherwise the worker repeats its reply.
func (o *recallOp) Fail(bool) {}
