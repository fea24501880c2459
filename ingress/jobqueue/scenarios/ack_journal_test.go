package scenarios_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// appending returns the start of a reply that saves entries. options is empty, or begins with a comma.
func appending(at int, options string, entries ...string) string {
	head := fmt.Sprintf(`+JOURNAL {"at":%d,"count":%d%s}`, at, len(entries), options)
	return strings.Join(append([]string{head}, entries...), "\n") + "\n"
}

func awaiting(waits string) string { return `+AWAIT {"suspend":true,"waits":[` + waits + `]}` }

func (n *node) fetchWorkflows() []sent {
	return n.Deliveries(n.Pull("W", `{"batch":100,"no_wait":true,"holdfast_workflows":true}`))
}

func (n *node) wantWorkflows(want ...uint64) []sent {
	n.T.Helper()
	got := n.fetchWorkflows()
	if !slices.Equal(n.Seqs(got), want) {
		n.T.Fatalf("got the jobs %v, want %v", n.Seqs(got), want)
	}
	return got
}

// wantAnswer sends a reply, checks the start of its answer, and returns the rest.
func (n *node) wantAnswer(job sent, body, start string) string {
	n.T.Helper()
	rest, ok := strings.CutPrefix(n.Reply(n.Send(job.Reply, "", body)).Body, start)
	if !ok {
		n.T.Fatalf("%.200q got %.200q, want %q", body, rest, start)
	}
	return rest
}

func entriesOf(lines string) (entries []string) {
	for line := range strings.Lines(lines) {
		_, entry, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		entries = append(entries, entry)
	}
	return entries
}

// wantJournal reads the journal of a delivery as a worker does.
func (n *node) wantJournal(job sent, want ...string) {
	n.T.Helper()
	value, _ := jsapi.HeaderGet([]byte(job.Header), "Holdfast-Journal")
	count, inline, _ := strings.Cut(string(value), " ")
	lines, _ := base64.StdEncoding.DecodeString(inline)
	got := entriesOf(string(lines))
	for total, _ := strconv.Atoi(count); len(got) < total; {
		page := entriesOf(n.wantAnswer(job, fmt.Sprint("+READ ", len(got)), "+LINES\n"))
		got = append(got, page...)
		if len(page) == 0 {
			break
		}
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("the journal is %.60q, want %.60q", got, want)
	}
}

// inspectJournal reads all pages of a journal through JOB.INFO.
func (n *node) inspectJournal(seq uint64) (entries []string) {
	n.T.Helper()
	for from := 0; ; {
		page := n.jobCall("INFO", m{"seq": seq, "journal_from": from}).Journal
		if page == nil {
			return nil
		}
		entries, from = append(entries, entriesOf(page.Lines)...), page.Next
		if from == 0 {
			return entries
		}
	}
}

type waitEvent struct {
	Wait, Type, Name string
	Seq              uint64
	Value            []byte
}

func (n *node) decodeEvents(answer string) []waitEvent {
	n.T.Helper()
	var got struct{ Events []waitEvent }
	if err := json.Unmarshal([]byte(strings.TrimPrefix(answer, "+EVENTS ")), &got); err != nil {
		n.T.Fatalf("%q: %v", answer, err)
	}
	return got.Events
}

func (n *node) wantEvents(job sent, body string, want ...string) {
	n.T.Helper()
	var got []string
	for _, e := range n.decodeEvents(n.wantAnswer(job, body, "+EVENTS ")) {
		got = append(got, strings.TrimSpace(fmt.Sprintf("%s %s %s", e.Wait, e.Type, e.Value)))
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("events %q, want %q", got, want)
	}
}

func (n *node) sendMessage(seq uint64, topic, id, value string) string {
	body, _ := json.Marshal(m{"seq": seq, "topic": topic, "message_id": id, "value": []byte(value)})
	return n.sendJobCall("SIGNAL", string(body))
}

func TestARejectedReplyOfAWorkflowHasNoEffect(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"max_msg_size": 1000}, func(_ *testing.T, n *node) {
		n.WantError(n.Publish("s.a", header("Holdfast-Journal", "1"), "x"), jsapi.CodeBadRequest, "unknown header")
		n.PublishJob("s.a")
		job, save := n.wantWorkflows(1)[0], appending(0, "", "a")
		const bad, large = "-ERR bad journal: ", "-ERR too large: "
		for _, c := range [][2]string{
			{appending(1, "", "a") + "+ACK", bad + "it has 0 entries"},
			{appending(0, `,"unknown":1`, "a"), bad},
			{appending(0, "", "\xff"), bad + "entry 1"},
			{strings.TrimSpace(save), bad + "entry 1"},
			{appending(0, `,"take":[{"topic":"t","seq":1}]`, "a"), bad + "message 1"},
			{appending(0, "", strings.Repeat("a", journal.MaxEntryBytes+1)), large + "a journal entry"},
			{appending(0, "", slices.Repeat([]string{"a"}, journal.MaxEntries+1)...), large + "a journal may have 10000"},
			{save + "+READ -1", bad},
			{save + "+OTHER", jsapi.ReplyErrUnknown},
			{save + "+SNOOZE soon", jsapi.ReplyErrBadDuration},
			{save + "+WAIT unknown", jsapi.ReplyErrBadBatch},
			{save + awaiting(`{"name":"w","batch":"unknown"}`), jsapi.ReplyErrBadBatch},
			{save + awaiting(""), bad + "a suspension"},
			{save + awaiting(`{"name":"w","topics":["a b"]}`), bad + "invalid signal or topic"},
			{save + awaiting(strings.Repeat(`,{"name":"w","signals":["s"]}`, 65)[1:]), large + "a workflow may have 64"},
			{save + "+RESTART {}\n" + strings.Repeat("a", 1001), large + "the arguments"},
		} {
			n.wantAnswer(job, c[0], c[1])
		}
		n.WantError(n.sendMessage(1, "a b", "", ""), jsapi.CodeBadRequest, `invalid "topic"`)
		n.WantError(n.sendJobCall("SIGNAL", `{"seq":1,"name":"a","message_id":"b"}`), jsapi.CodeBadRequest, "either")
		n.WantError(n.sendJobCall("FORGET", `{"seq":1,"step":"a"}`), jsapi.CodeBadRequest, "is running")
		n.WantError(n.sendJobCall("INFO", `{"seq":1,"journal_from":-1}`), jsapi.CodeBadRequest, "an index from 0")
		n.WantCounts(jsapi.JobCounts{Running: 1})
		n.wantJobRows(2) // state and lease
	})
}

func TestAFullJournalIsReadInPagesAndAbridgedInItsRecord(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		const entryBytes = 256 << 10
		job, large := n.wantWorkflows(1)[0], "h\t"+strings.Repeat("v", entryBytes-2)
		entries := slices.Repeat([]string{large}, journal.MaxBytes/entryBytes)
		entries[0], entries[127] = "h\t"+strings.Repeat("\x01", entryBytes-2), "last\t7"
		for i, entry := range entries {
			n.wantAnswer(job, appending(i, "", entry), "+SAVED ")
		}
		n.wantAnswer(job, appending(128, "", large), "-ERR too large: a journal may have 33554432 bytes")
		n.confirm(job, "+SNOOZE 0s", "")
		job = n.wantWorkflows(1)[0]
		n.wantJournal(job, entries...)
		n.confirm(job, "+READ 128", "+LINES\n")
		const abridged = "h\t#262142"
		entries[0] = abridged
		if !slices.Equal(n.inspectJournal(1), entries) { // its JSON exceeds max_payload
			t.Error("the pages of the info differ from the journal")
		}
		n.confirm(job, "+ACK", "")
		got, size := n.inspectJournal(1), n.jobCall("INFO", m{"seq": 1}).Journal
		if !slices.Equal(got, []string{abridged, abridged, abridged, "last\t7"}) || size.Omitted != 124 || size.Lines != "" {
			t.Errorf("the record has %.60q of %+v", got, size)
		}
		n.wantJobRows(1)
	})
}

func TestEventsKeepTheirOrderForALateWorker(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		n.PublishJob("s.a")
		waits := awaiting(fmt.Sprintf(`{"name":"late","signals":["b"],"until":%d},{"name":"one","topics":["t"]},`+
			`{"name":"any","signals":["a"],"topics":["t"]},{"name":"two","topics":["t"]},{"name":"open","topics":["t"]}`,
			time.Now().Add(time.Minute).UnixMilli()))
		n.confirm(n.wantWorkflows(1)[0], appending(0, "", "waiting")+waits, "")
		disturb()
		n.wantReplyState(n.sendMessage(1, "other", "", ""), jsapi.JobDelayed)
		n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldBySignal)
		n.wantReplyState(n.sendMessage(1, "t", "", "1"), jsapi.JobReady)
		n.Reply(n.sendSignal(1, "a", "2"))
		n.Reply(n.sendMessage(1, "t", "", "3"))
		pass(2 * time.Minute)
		n.Reply(n.sendSignal(1, "b", "4"))
		disturb()
		job := n.wantWorkflows(1)[0]
		n.wantEvents(job, waits, "one message 1", "any signal 2", "two message 3", "late timeout")
		n.wantEvents(job, awaiting(`{"name":"now","signals":["b"],"timeout":0}`), "now signal 4")
		n.wantEvents(job, `+AWAIT {"waits":[{"name":"poll","timeout":1000}]}`)
		n.wantEvents(job, awaiting(strings.Repeat(`{"name":"far","timeout":9999},`, 1000)+`{"name":"due","timeout":0}`),
			"due timeout")
	})
}

func TestTheFirstBatchWakesAWorkflowAndARestartReleasesIt(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		n.PublishJob("s.parent")
		job := n.wantWorkflows(1)[0]
		n.PublishJob("s.a", child(job, "a", 0, jsapi.HdrJobDelay, "forever")...)
		n.PublishJob("s.a", child(job, "b", 0, jsapi.HdrJobDelay, "forever")...)
		both := awaiting(`{"name":"a","batch":"a"},{"name":"b","batch":"b"}`)
		n.confirm(job, appending(0, "", "maps")+both, "")
		disturb()
		n.wantHeld(1, jsapi.JobWaiting, jsapi.HeldByBatch)
		n.WantError(n.sendJobCall("RUN", `{"seq":1,"delay":"1m"}`), jsapi.CodeBadRequest, "without a deadline")
		n.jobCall("RUN", m{"seq": 1})
		disturb()
		job = n.wantWorkflows(1)[0]
		n.wantJournal(job, "maps")
		n.confirm(job, both, "")
		n.jobCall("FINISH", m{"seq": 3})
		disturb()
		job = n.wantWorkflows(1)[0]
		n.wantEvents(job, both, "b batch")

		// The batch loses a race, so its end does not shorten the next sleep.
		n.confirm(job, awaiting(`{"name":"a","batch":"a"},{"name":"limit","timeout":60000}`), "")
		disturb()
		pass(61 * time.Second)
		n.confirm(n.wantWorkflows(1)[0], awaiting(`{"name":"sleep","timeout":60000}`), "")
		n.jobCall("FINISH", m{"seq": 2})
		n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByTime)
		n.jobCall("RUN", m{"seq": 1})
		n.wantResults("b", 0, "0 3 done")
		n.confirm(n.wantWorkflows(1)[0], "+RESTART {}\nagain", "")
		n.wantNoResults("b", "")
		n.confirm(n.wantWorkflows(1)[0], "+ACK", "")
		n.wantBatchesForgotten()
	})
}

func TestProgressRestartsAttemptsAndAFailedTryShowsAsRetrying(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobBackoff, "2s,1m", jsapi.HdrJobTimeout, "1s")
		for i := range 4 { // max_deliver is 3
			n.confirm(n.wantWorkflows(1)[0], appending(i, `,"progress":true`, "done")+"-NAK 0s", "")
		}
		job := n.wantWorkflows(1)[0]
		n.confirm(job, "+POLICY", `+POLICY {"attempts":3,"base":2000,"max":60000}`)
		for range 2 {
			n.confirm(job, appending(4, `,"progress":true,"errors":["busy"]`, "retrying")+
				awaiting(`{"name":"step","timeout":5000,"retry":true}`), "")
		}
		n.wantListed(jsapi.JobListRequest{View: jsapi.JobViewRetrying}, 1, 1)
		if info := n.jobCall("INFO", m{"seq": 1}); len(info.Errors) != 5 || info.Errors[4].Text != "busy" || info.Sleeping {
			t.Errorf("%+v", info)
		}
		pass(6 * time.Second)
		job = n.wantWorkflows(1)[0]
		pass(2 * time.Second)
		n.confirm(job, appending(5, "", "after the timeout"), jsapi.ReplyErrLeaseLost)
		n.jobCall("CANCEL", m{"seq": 1})
		if got := n.inspectJournal(1); len(got) != 6 {
			t.Errorf("the record has %q", got)
		}
	})
}

func TestACancelledOrPurgedWorkflowLeavesNoRows(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		n.PublishJob("s.a")
		both := n.wantWorkflows(1, 2)
		for i, job := range both {
			n.wantAnswer(job, appending(0, "", "a"), "+SAVED ")
			n.Reply(n.sendMessage(uint64(i+1), "t", "id", "v"))
		}
		if unread := n.jobCall("CANCEL", m{"seq": 1}).Unread; unread["t"] != 1 {
			t.Errorf("unread: %v", unread)
		}
		n.Call("STREAM.PURGE.S", "")
		for _, job := range both {
			for _, rest := range []string{"", awaiting(`{"name":"w"}`), "+RESTART {}\n"} {
				n.confirm(job, appending(1, "", "late")+rest, jsapi.ReplyErrCancelled)
			}
			n.confirm(job, "-NAK", "")
		}
		n.wantJobRows(1)
	})
}

func TestCoalescedReadsShareOneAnswer(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		job, entry := n.wantWorkflows(1)[0], strings.Repeat("e", 100<<10)
		fields := append([]string{job.Reply, "", appending(0, "", entry, entry)},
			slices.Repeat([]string{job.Reply, "", "+READ 0"}, 20)...)
		now := time.Now().UnixMilli()
		want := slices.Concat([]string{fmt.Sprint("+SAVED ", now)},
			slices.Repeat([]string{fmt.Sprintf("+LINES\n%d\t%s\n", now, entry)}, 10), slices.Repeat([]string{"-ERR again"}, 10))
		if got := n.Unpack(n.Reply(n.SendReplies("W", fields...)), 1); !slices.Equal(got, want) {
			t.Errorf("answered %.30q", got)
		}
	})
}
