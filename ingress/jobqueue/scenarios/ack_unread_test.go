package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	doneOrRestart = `+DONE {"on_unread":"restart","version":2,"signals":["go"]}` + "\nresult"
	restartEntry  = `{"kind":"restart"}`
)

func unreadAnswer(outcome string, count int) string {
	return fmt.Sprintf(`+UNREAD {"outcome":%q,"topics":{"chat":%d}}`, outcome, count)
}

func TestUnreadMessagesRestartAJobUntilARoundTakesNone(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		pull := func(seq uint64) sent { return n.wantWithVersions(`"trip":2`, seq)[0] }
		n.declareUndo(nil)
		n.PublishJob("s.trip")
		first := pull(1)
		n.jobCall("SIGNAL", m{"seq": 1, "name": "go"})
		n.Reply(n.sendMessage(1, "chat", "a", "one"))
		n.Reply(n.sendMessage(1, "chat", "b", "two"))
		n.confirm(first, appending(0, "", "idle")+doneOrRestart, unreadAnswer("restarted", 2))
		n.confirm(first, appending(0, "", "idle")+doneOrRestart, jsapi.ReplyErrLeaseLost)
		disturb()

		job := pull(1)
		n.wantJournal(job, restartEntry)
		n.wantVersion(job, "2")
		if info := n.jobCall("INFO", m{"seq": 1}); job.Body != "x" || info.Attempts != 1 || len(info.Signals) > 0 {
			t.Fatalf("delivered %q: %+v", job.Body, info)
		}
		n.confirm(job, appending(1, `,"take":[{"topic":"chat","seq":1}]`, "one")+doneOrRestart, unreadAnswer("restarted", 1))
		n.confirm(pull(1), "+RESTART {}\ny", "") // this must not hide that no message was taken
		disturb()
		n.confirm(pull(1), "-NAK", "")
		n.confirm(pull(1), doneOrRestart, unreadAnswer("dead", 1))
		n.confirm(first, doneOrRestart, jsapi.ReplyErrLeaseLost)

		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		n.confirm(pull(2), doneOrRestart, unreadAnswer("restarted", 1))
		job = pull(2)
		n.wantEvents(job, awaiting(`{"name":"w","topics":["chat"]}`), "w message two")
		last := appending(1, `,"take":[{"topic":"chat","seq":2}]`, "two") + doneOrRestart
		n.confirm(job, last, "")
		n.confirm(job, last, "")
		n.wantRecords("1 dead", "2 done result")
		if job.Body != "y" {
			t.Errorf("the arguments are %q", job.Body)
		}
		n.wantJobRows(2) // the consumer's state and the declaration
	})
}

func TestARunThatIsLateLosesNoMessage(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.trip", jsapi.HdrJobTimeout, "1s", jsapi.HdrJobMaxAttempts, "1")
		job := n.wantWorkflows(1)[0]
		n.Reply(n.sendMessage(1, "chat", "a", "one"))
		pass(2 * time.Second)
		n.confirm(job, doneOrRestart, unreadAnswer("restarted", 1))
		job = n.wantWithVersions(`"trip":2`, 1)[0]
		pass(time.Minute)
		n.confirm(job, doneOrRestart, jsapi.ReplyErrLeaseLost)
		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
	})
}

func TestARecordKeepsUnreadMessagesWithinItsLimit(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.trip")
		job := n.wantWorkflows(1)[0]
		for _, text := range []string{"a", "b", "c", "d"} {
			n.Reply(n.sendMessage(1, "chat", text, strings.Repeat(text, 10<<10)))
		}
		n.confirm(job, "+DONE {}\nbye", unreadAnswer("done", 4))
		record := n.wantRecords("1 done bye")[0]
		var kept string
		for _, message := range record.UnreadMessages {
			kept += fmt.Sprintf("%s %.1s %d,", message.Topic, message.Value, len(message.Value))
		}
		if record.Unread["chat"] != 4 || kept != "chat a 10240,chat b 10240,chat c 10240," {
			t.Errorf("the record has %v and %s", record.Unread, kept)
		}
		if got := n.streamReport(engine.ReportQuery{Totals: true}).Totals.Unread; got != 4 {
			t.Errorf("counted %d", got)
		}
	})
}

func TestAWorkflowsResultMayBeAsLargeAsAStep(t *testing.T) {
	t.Parallel()
	withLargeValues(t, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		n.PublishJob("s.trip", hdrBatch, "b", hdrPosition, "0")
		n.PublishJob("s.trip")
		trips, result := n.wantWorkflows(1, 2), strings.Repeat("r", jsapi.MaxJobValue)
		n.confirm(trips[0], "+DONE {}\n"+result, "")
		if results, _, _ := n.results("b"); string(n.jobCall("INFO", m{"seq": 1}).Result) != result || string(results[0].Result) != result {
			t.Error("the result has changed")
		}
		n.wantAnswer(trips[1], "+DONE {}\nr"+result, jsapi.ReplyErrTooLarge+": the result has 4194305 bytes")
		n.Reply(n.Send(trips[1].Reply, header("X-Holdfast-Succeeded", "true"), "+TERM too large"))
		if r := failureOf(n.wantWorkflows(3)[0]); !r.Succeeded {
			t.Errorf("the failure is %+v", r)
		}
	})
}
