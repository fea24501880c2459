package scenarios_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// withLargeValues is withHistory with the default max_payload of a node.
func withLargeValues(t *testing.T, f func(t *testing.T, n *node)) {
	t.Helper()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.Hub.Leaf.MaxBytes = jsapi.DefaultMaxPayload
		f(t, n)
	})
}

// largestValue returns a value of the largest size, whose parts all differ.
func largestValue(label string) string {
	var text strings.Builder
	for i := 0; text.Len() < jsapi.MaxJobValue; i++ {
		fmt.Fprintf(&text, "%s%d%s", label, i, strings.Repeat(".", 1000))
	}
	return text.String()[:jsapi.MaxJobValue]
}

func (n *node) wantEventValue(job sent, wait, want string) {
	n.T.Helper()
	if events := n.decodeEvents(n.wantAnswer(job, awaiting(wait), "+EVENTS ")); string(events[0].Value) != want {
		n.T.Fatalf("the wait %s got %d bytes: %.40q", wait, len(events[0].Value), events[0].Value)
	}
}

// fillJournal appends entries until the journal is nearly full, and returns them.
func (n *node) fillJournal(job sent, at int, value string) (entries []string) {
	n.T.Helper()
	for entry := "h\t" + value; len(entry) > 1000; {
		answer := n.Reply(n.Send(job.Reply, "", appending(at+len(entries), "", entry))).Body
		switch {
		case strings.HasPrefix(answer, "+SAVED"):
			entries = append(entries, entry)
		case strings.HasPrefix(answer, "-ERR too large: a journal may have"):
			entry = entry[:len(entry)/2]
		default:
			n.T.Fatalf("an append got %q", answer)
		}
	}
	return entries
}

// wantLogEntriesFit checks that the Raft log could store every envelope so far.
func (n *node) wantLogEntriesFit() {
	n.T.Helper()
	if largest := n.Group.LargestEntry(); largest < 32<<20 || largest > 61<<20 {
		n.T.Fatalf("the largest entry of the log has %d bytes", largest)
	}
}

func TestAJobAtAllLimitsSurvivesADeathAndARedrive(t *testing.T) {
	t.Parallel()
	withLargeValues(t, func(t *testing.T, n *node) {
		arguments, signal, message, answer := largestValue("a"), largestValue("s"), largestValue("m"), largestValue("y")
		id, step := askID(1, 1), largestValue("v")
		n.WantError(n.Publish("s.trip", "", arguments+"!"), jsapi.CodeStreamMessageExceedsMaximum, "4194304 bytes")
		n.Reply(n.Publish("s.trip", "", largestValue("first")))
		job := n.wantWorkflows(1)[0]
		n.wantAnswer(job, "+RESTART {}\n!"+arguments, "-ERR too large: the arguments of the restart have 4194305 bytes")
		n.confirm(job, "+RESTART {}\n"+arguments, "")

		job = n.wantWorkflows(1)[0]
		n.wantAnswer(job, opening(1, id), "+SAVED")
		n.wantAnswer(job, appending(2, "", "h\t!"+step), "-ERR too large: a journal entry has a value of 4194305 bytes")
		entries := n.fillJournal(job, 2, step)
		for _, inbox := range []string{n.sendSignal(1, "s", signal+"!"), n.sendMessage(1, "t", "", signal+"!"), n.sendAnswer(id, signal+"!")} {
			n.WantError(inbox, jsapi.CodeBadRequest, "use at most 4194304")
		}
		if info := n.wantReplyState(n.sendSignal(1, "s", signal), jsapi.JobRunning); !info.Signals[0].Omitted {
			t.Error("the reply repeats the signal")
		}
		n.WantError(n.sendSignal(1, "more", signal), jsapi.CodeBadRequest, "send a message")
		n.wantOutcome(id, answer, stored)
		for range mailbox.MaxBytes/jsapi.MaxJobValue - 1 {
			n.wantReplyState(n.sendMessage(1, "t", "", message), jsapi.JobRunning)
		}
		n.WantError(n.sendMessage(1, "t", "", message), jsapi.CodeBadRequest, "send again when it has received some")
		n.FailOver()
		n.confirm(job, "+TERM", "")
		n.FailOver()
		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		n.wantLetterRows(0)

		job = n.wantWorkflows(2)[0]
		if job.Body != arguments || !slices.Equal(n.inspectJournal(2)[2:2+len(entries)], entries) {
			t.Error("the arguments or the journal have changed")
		}
		n.wantEventValue(job, `{"name":"w","signals":["s"]}`, signal)
		n.wantEventValue(job, askWait(id, time.Now().Add(askTime)), answer)
		n.wantEventValue(job, `{"name":"w","topics":["t"]}`, message)
		n.confirm(job, "+ACK "+step, "")
		if string(n.jobCall("INFO", m{"seq": 2}).Result) != step {
			t.Error("the result has changed")
		}
		n.wantJobRows(1)
		n.wantLogEntriesFit()
	})
}

func TestEscapesCountOnlyTowardsAHigherLimit(t *testing.T) {
	t.Parallel()
	withLargeValues(t, func(_ *testing.T, n *node) {
		largest := largestValue("a") + strings.Repeat(`\`, jsapi.MaxEscapedArguments-jsapi.MaxJobValue)
		for _, tooLarge := range []string{largest + `\`, largestValue("a") + `\"`} {
			n.WantError(n.Publish("s.trip", "", tooLarge), jsapi.CodeStreamMessageExceedsMaximum, "4194304 bytes")
		}
		n.Reply(n.Publish("s.trip", "", largest))
		job := n.wantWorkflows(1)[0]
		n.fillJournal(job, 0, largestValue("v"))
		n.confirm(job, "+TERM", "")
		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		if n.wantWorkflows(2)[0].Body != largest {
			n.T.Error("the arguments have changed")
		}
	})
}

func TestAFailureJobSharesItsSpaceWithTheFailedJournal(t *testing.T) {
	t.Parallel()
	withLargeValues(t, func(_ *testing.T, n *node) {
		value := largestValue("v")
		n.declareUndo(nil)
		n.Reply(n.Publish("s.trip", "", value))
		job := n.wantWorkflows(1)[0]
		n.fillJournal(job, 0, value)
		for range 4 {
			n.wantReplyState(n.sendMessage(1, "t", "", value), jsapi.JobRunning)
		}
		n.confirm(job, "+TERM", "")
		undo := n.wantWorkflows(2)[0]
		if entries := n.fillJournal(undo, 0, value); len(strings.Join(entries, "")) < 16<<20 {
			n.T.Errorf("the failure job could save only %d entries", len(entries))
		}
		n.WantError(n.sendMessage(2, "t", "", value), jsapi.CodeBadRequest, "no space left")
		n.confirm(undo, "+TERM", "")
		n.wantRecords("1 dead", "2 dead")
		n.wantLogEntriesFit()
	})
}

func TestALargeMessageLeavesNoRows(t *testing.T) {
	t.Parallel()
	withLargeValues(t, func(_ *testing.T, n *node) {
		n.PublishJob("s.trip")
		job := n.wantWorkflows(1)[0]
		for i, size := range []int{32<<10 - 1, 32 << 10, 32<<10 + 1, 48 << 10, jsapi.MaxJobValue} {
			value := largestValue("m")[:size]
			n.wantReplyState(n.sendMessage(1, "t", "", value), jsapi.JobRunning)
			n.wantEventValue(job, `{"name":"w","topics":["t"]}`, value)
			n.wantAnswer(job, appending(0, fmt.Sprintf(`,"take":[{"topic":"t","seq":%d}]`, i+1)), "+SAVED")
		}
		n.confirm(job, "+DONE {}\n", "")
		n.wantJobRows(1)
	})
}
