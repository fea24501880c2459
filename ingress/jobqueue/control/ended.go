package control

import (
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// These views serve the queue management API of the client libraries.
const (
	// viewEnded reads the dead letters for the state dead, and otherwise the history. Its positions, and the sequences of a
	// search, are those of that stream.
	viewEnded jsapi.JobView = "ended"
	// viewPending selects the jobs that are blocked, waiting, delayed or ready.
	viewPending jsapi.JobView = "pending"
	// viewSummary is jsapi.JobViewCounts with the dead letters and the pause. It is never partial.
	viewSummary jsapi.JobView = "summary"
)

// endedSource returns a source over the dead letters for the state dead, and otherwise over the records. It looks the stream
// up for each candidate, because the stream may be deleted between steps.
func (o *listOp) endedSource(state jsapi.JobState, add func(*jsapi.JobInfo)) source {
	env, cursor := &o.queue.env, labelCursor(&o.req)
	return func(from uint64) (uint64, int) {
		s, decode := env.History.Plan(), decodeRecord
		if state == jsapi.JobDead {
			s, decode = env.Letters.Plan(), o.queue.describeLetter
		}
		if s == nil {
			return 0, 0
		}
		return labelSource(s, cursor, func(seq uint64) {
			if m := s.Planned(seq); m != nil {
				o.bytes += len(m.Header) + len(m.Payload)
				add(decode(m))
			}
		})(from)
	}
}

func decodeRecord(m *record.Message) *jsapi.JobInfo {
	info := new(jsapi.JobInfo)
	_ = json.Unmarshal(m.Payload, info) // an invalid record has no state, and so is not selected
	return info
}

func (q *Queue) describeLetter(m *record.Message) *jsapi.JobInfo {
	info := q.env.Letters.Describe(m)
	q.env.Rules.DescribeHeaders(info, m)
	return info
}

// searchLetters redirects a search from the queue to its dead-letter stream.
func (o *searchOp) searchLetters(q *Queue, wanted *selector) {
	letters := q.env.Letters.Stream()
	if letters == nil {
		o.page.Next = 0
		return
	}
	o.stream = letters
	o.open = func(s *plan.Stream, add func(uint64)) source { return labelSource(s, labelCursor(wanted.req), add) }
	o.matches = func(s *plan.Stream, m *record.Message) bool {
		o.candidate = q.describeLetter(m)
		return wanted.selectsAttributes(o.candidate) && o.matchesLetter(s, m)
	}
}

// removeLetters is a step of a JOB.BULK with viewEnded.
func (o *bulkOp) removeLetters() uint64 {
	letters, step := o.queue.env.Letters, &o.planned
	for n, read := 0, 0; o.err == nil && len(step.left) > 0 && n < bulkStep && read < listStepBytes; n++ {
		if letter := letters.Get(step.left[0]); letter != nil {
			read += len(letter.Payload)
			step.Changed++
			o.err = letters.Remove(letter)
		}
		step.left = step.left[1:]
	}
	return letters.DependsOn()
}

// completeSummary completes the counts for viewSummary.
func (o *listOp) completeSummary() {
	env := &o.queue.env
	if o.page.Partial {
		o.err = jsapi.WithText(jsapi.CodeClusterNotAvail, "no consumer has counted all jobs yet; repeat the request")
	} else if letters := env.Letters.Plan(); letters != nil {
		o.page.Counts[jsapi.JobDead] += letters.State().Messages
	}
	o.page.Paused = env.Index.Paused()
}
