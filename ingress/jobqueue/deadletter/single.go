package deadletter

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The methods in this file act on single letters, during the Plan of another package's operation.

// HdrUnreadOf has the sequence of the job whose unread messages a letter holds.
const HdrUnreadOf = "X-Holdfast-Unread-Of"

// UnreadOf returns the job whose unread messages the letter holds, or 0.
func (l *Letter) UnreadOf() uint64 { return headerNumber(l.Header, HdrUnreadOf) }

// Letter is a planned dead letter, with the sequence of its job and the reason of its death.
type Letter struct {
	*record.Message
	Job    uint64
	Reason string
}

// Submit plans op once the dead-letter stream has loaded.
func (q *Queue) Submit(op plan.Op) { q.submitWhenLoaded(op) }

// Get returns the letter with a sequence of the dead-letter stream, or nil.
func (q *Queue) Get(seq uint64) *Letter {
	from, _ := q.letterStream()
	if from == nil {
		return nil
	}
	m := from.Plan().Planned(seq)
	if m == nil {
		return nil
	}
	return &Letter{m, headerNumber(m.Header, jsapi.HdrDeadSequence), headerText(m.Header, jsapi.HdrDeadReason)}
}

// Stream returns the dead-letter stream, or nil unless it is loaded.
func (q *Queue) Stream() *leader.Stream {
	from, _ := q.letterStream()
	return from
}

// Plan returns the plan of Stream, or nil.
func (q *Queue) Plan() *plan.Stream {
	if from := q.Stream(); from != nil {
		return from.Plan()
	}
	return nil
}

// Describe returns the info of a letter's job, except for its publish headers. Its Data shares the letter's memory.
func (*Queue) Describe(m *record.Message) *jsapi.JobInfo {
	ended, reason := time.Unix(0, m.Time).UTC(), headerText(m.Header, jsapi.HdrDeadReason)
	published, _ := time.Parse(time.RFC3339Nano, headerText(m.Header, jsapi.HdrDeadPublished)) // the server wrote it
	return &jsapi.JobInfo{
		Seq: headerNumber(m.Header, jsapi.HdrDeadSequence), DeadSeq: m.Seq, Subject: m.Subject, State: jsapi.JobDead,
		Published: published, Ended: ended, Attempts: headerNumber(m.Header, jsapi.HdrDeadDeliveries), Reason: reason,
		Errors: []jsapi.JobError{{Time: ended, Reason: reason, Text: headerText(m.Header, jsapi.HdrDeadDetail)}},
		Data:   m.Payload[:min(len(m.Payload), jsapi.MaxJobData)], Size: len(m.Payload),
		Version: int(headerNumber(m.Header, hdrVersion)),
	}
}

// Search returns the sequence of a job's letter, or of the letter with its unread messages, among the newest recallWindow
// letters, or 0. If complete is false, the caller must repeat the search in a later turn.
func (q *Queue) Search(job uint64) (letter uint64, complete bool) {
	from, _ := q.letterStream()
	if from == nil {
		return 0, true
	}
	complete = q.letters.update(from.Plan())
	return q.letters.byJob[job], complete
}

// Remove removes a letter that Get has returned.
func (q *Queue) Remove(l *Letter) *jsapi.Error {
	from, _ := q.letterStream()
	if from.Config().DenyDelete || from.Config().Sealed {
		return jsapi.NewError(jsapi.CodeStreamMsgDeleteFailed,
			fmt.Sprintf("cannot remove the dead letter: stream %q has deny_delete", from.Row.Name))
	}
	from.Plan().Remove(l.Seq)
	return nil
}

// RedriveOne redrives a letter that Get has returned, with the descendants that its death has cancelled, but with no other
// letter. It returns the new job, or 0 if the letter must stay. If more is true, the caller must repeat the call in a later
// step. An error means that the queue has no space now.
func (q *Queue) RedriveOne(p *plan.Planner, out *publish.Appender, l *Letter) (job uint64, more bool, _ *jsapi.Error) {
	from, _ := q.letterStream()
	s, t := newStep(p, from, q.stream, out), q.single
	q.single = nil
	if from.Config().DenyDelete || q.stream.Config().Sealed {
		return 0, false, nil
	}
	if t == nil || t.letter != l.Seq {
		how := options{alone: true, replay: true}
		m, cause := q.jobOf(l.Message, l.Job, how)
		if cause != skipNone {
			return 0, false, nil
		}
		t = q.newTree(s, q.newWalk(from.Plan(), func(*record.Message) bool { return false }), l.Message, m, how)
	}
	var counts cursor
	finished, _, err := t.advance(s, &counts)
	if !finished {
		q.single = t
	}
	return counts.lastJob, !finished, err
}

// DependsOn returns the envelope that the results of these methods depend on.
func (q *Queue) DependsOn() uint64 {
	if from, _ := q.letterStream(); from != nil {
		return max(q.stream.DependsOn(), from.DependsOn())
	}
	return q.stream.DependsOn()
}
