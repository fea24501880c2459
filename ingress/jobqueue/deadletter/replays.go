package deadletter

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A redrive keeps a failure after which the workflow has begun another call, even if the job then died of that failure. Only
// the operator knows whether such a call has undone earlier work. So the server skips such a job, lists the calls, and names
// the three choices.

// maxListedCalls bounds each list of names in a warning.
const maxListedCalls = 20

// replayOf returns the failures that the job of a letter would replay, and adds the bytes that it has read to a count.
func (q *Queue) replayOf(letter *record.Message, bytes *uint64) journal.Replay {
	if !hasJournal(letter) {
		return journal.Replay{}
	}
	var cause string
	if headerText(letter.Header, jsapi.HdrDeadReason) == jsapi.JobReasonTerm {
		cause = headerText(letter.Header, jsapi.HdrDeadDetail)
	}
	replay, size := q.Journals().Replay(letter.Seq, cause)
	*bytes += size
	return replay
}

// ReplayWarnings returns the warnings about saved failures that the redrive of a letter would give.
func (q *Queue) ReplayWarnings(l *Letter) []string {
	search := replaySearch{queue: q}
	search.visitDead(l.Message)
	search.noteCut()
	return search.warnings
}

// A replaySearch collects the warnings for one letter. They include those for the dead descendants that stay behind a
// replayed map, because "retry_failed" would retry their failures too.
type replaySearch struct {
	queue    *Queue
	warnings []string
	letters  int    // that it has read
	bytes    uint64 // likewise
	cut      bool   // it has left out descendants
}

// noteReplay is called in the first pass for each letter that would move.
func (t *tree) noteReplay(s *step, letter *record.Message, how options) {
	hasChosen := how.restart || how.retryFailed || how.replay
	if t.moving || hasChosen || len(t.replays) >= maxWarnings {
		return
	}
	search := replaySearch{queue: t.queue}
	replay := t.queue.replayOf(letter, &search.bytes)
	replay.Fatal = slices.DeleteFunc(replay.Fatal, how.forgets)
	if len(replay.Fatal) > 0 {
		search.visitReplay(letter, &replay)
		search.noteCut()
	}
	t.replays = append(t.replays, search.warnings...)
	s.bytes += search.bytes
	s.read += uint64(search.letters)
}

func (o options) forgets(c *journal.Call) bool { return slices.Contains(o.forget, c.Name) }

// visitRedriven visits a letter that is about to move. Its relatives have moved before it.
func (r *replaySearch) visitRedriven(letter *record.Message, how options) {
	if how.restart {
		return
	}
	replay := r.queue.replayOf(letter, &r.bytes)
	replay.Fatal = slices.DeleteFunc(replay.Fatal, how.forgets)
	replay.Suspects = slices.DeleteFunc(replay.Suspects, how.forgets)
	if how.retryFailed || how.replay {
		replay.Fatal = nil
	}
	// A pool throws only one of its failures, and the others look like those that the handler has survived.
	if others := slices.DeleteFunc(replay.Others, how.forgets); len(others) > 0 && len(replay.Fatal) == 0 {
		r.warnings = append(r.warnings, fmt.Sprintf(`job %d keeps the saved failure of %s, which it did not die of. No `+
			`action is needed. If it dies of that failure, check its later steps with "holdfast job info", `+
			`and use --retry-failed`,
			headerNumber(letter.Header, jsapi.HdrDeadSequence), listCalls(others)))
	}
	r.visitReplay(letter, &replay)
	r.noteCut()
}

func (r *replaySearch) noteCut() {
	if r.cut && len(r.warnings) > 0 {
		r.warnings[0] += ". The tree may have more such jobs than these warnings list"
	}
}

func (r *replaySearch) visitReplay(letter *record.Message, replay *journal.Replay) {
	if text := describeReplay(headerNumber(letter.Header, jsapi.HdrDeadSequence), replay); text != "" {
		r.warnings = append(r.warnings, text)
	}
	for _, c := range replay.Fatal {
		if c.Batch != "" {
			r.visitChildren(letter, c.Batch)
		}
	}
}

func (r *replaySearch) visitChildren(parent *record.Message, batch string) {
	q := r.queue
	set, name := q.jobs.Batches(), q.jobs.BatchName(parent, batch)
	for seq := set.NextLetter(name, 1); seq != 0; seq = set.NextLetter(name, seq+1) {
		r.cut = r.letters >= stepMessages || r.bytes >= plan.StepBytes || len(r.warnings) >= maxWarnings
		if r.cut {
			return
		}
		r.letters++
		child := q.Get(seq)
		if child == nil || !set.IsMember(name, child.Job) {
			continue
		}
		r.bytes += uint64(len(child.Header) + len(child.Payload))
		r.visitDead(child.Message)
	}
}

// visitDead visits a letter that stays, with all the dead children that it needs.
func (r *replaySearch) visitDead(letter *record.Message) {
	replay := r.queue.replayOf(letter, &r.bytes)
	r.visitReplay(letter, &replay)
	calls, _ := r.queue.Journals().MapCalls(letter.Seq)
	for _, call := range calls {
		if call.Open {
			r.visitChildren(letter, call.Batch)
		}
	}
}

// describeReplay returns the warning about a dead job, or "".
func describeReplay(seq uint64, replay *journal.Replay) string {
	switch {
	case len(replay.Fatal) > 0:
		return fmt.Sprintf("job %d died of the failure of %s, and would die of it again, because another "+
			"call began after it. Saved after the failure: %s. To try what failed again, redrive the dead job with "+
			"--retry-failed. If a later step has undone earlier work, use --restart. If the code now catches the failure, "+
			"use --replay",
			seq, listCalls(replay.Fatal), listCalls(replay.Later))
	case len(replay.Suspects) > 0:
		return fmt.Sprintf("job %d keeps the saved failure of %s, which its error does not name as a cause. If the job "+
			"dies of that failure, redrive it with --forget and that name, or with --restart if it has undone earlier work",
			seq, listCalls(replay.Suspects))
	}
	return ""
}

// listCalls leaves out the middle of a long list, because a compensation is usually at its start or its end.
func listCalls(calls []*journal.Call) string {
	const half = maxListedCalls / 2
	if len(calls) == 0 {
		return "no step"
	}
	if more := len(calls) - maxListedCalls; more > 0 {
		return fmt.Sprintf("%s, %d more in its timeline, %s", listCalls(calls[:half]), more, listCalls(calls[half+more:]))
	}
	var names []string
	for _, c := range calls {
		names = append(names, fmt.Sprintf("%s %.64q", c.Kind, c.Name))
	}
	return strings.Join(names, ", ")
}
