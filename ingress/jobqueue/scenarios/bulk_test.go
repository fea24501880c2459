package scenarios_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// searchAll follows the pages of a search.
func (n *node) searchAll(stream string, req m) (seqs []uint64) {
	n.T.Helper()
	for req = maps.Clone(req); ; {
		page := must[jsapi.JobSearchResponse](n, "JOB.SEARCH."+stream, req)
		seqs = append(seqs, page.Seqs...)
		if page.Next == 0 {
			return seqs
		}
		req["from"], req["to"] = page.Next, page.To
	}
}

func (n *node) wantMatches(stream string, req m, want ...uint64) {
	n.T.Helper()
	if got := n.searchAll(stream, req); !slices.Equal(got, want) {
		n.T.Errorf("%v found %v in %s, want %v", req, got, stream, want)
	}
}

func (n *node) wantBulk(req m, changed, skipped uint64) {
	n.T.Helper()
	if got := must[jsapi.JobBulkResponse](n, "JOB.BULK.S", req); got.Changed != changed || got.Skipped != skipped {
		n.T.Fatalf("%v: %+v, want %d changed and %d skipped", req, got, changed, skipped)
	}
}

func TestJobSearchComparesPlainTextWithPayloadsAndErrors(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		for _, payload := range []string{
			`{"order":4711,"to":"Müller & Co"}`, `{"to":"M\u00dcLLER \u0026 co \ud83d\ude00","path":"C:\\new\/x"}`,
			"\xff.*%_ \\u12 \\ud83d\\", strings.Repeat(" ", jsapi.MaxJobData) + "deep",
		} {
			n.Publish("s.a", "", payload)
		}
		n.confirm(n.Fetch(1)[0], "-NAK Gateway Timeout", "")
		check := func(stream string) {
			for text, want := range map[string][]uint64{
				`"order":4711`: {1}, "müller & CO": {1, 2}, "😀": {2}, `c:\new/x`: {2}, `\u0026`: {2}, ".*": {3}, "%_": {3},
				"gateway t": {1}, "4712": nil, "s.a": nil,
			} {
				n.wantMatches(stream, m{"text": text}, want...)
			}
		}
		check("S")
		n.wantMatches("S", m{"text": "deep", "task": "a"}, 4)
		n.wantMatches("S", m{"task": "b"})
		jobs := n.Fetch(4)
		for seq, text := range []string{"Gateway Timeout", "x", "x", "x"} {
			n.confirm(jobs[slices.Index(n.Seqs(jobs), uint64(seq+1))], "+TERM "+text, "")
		}
		check("D")
		check("H")
		n.wantMatches("D", m{"text": "deep"}, 4)
		n.wantMatches("H", m{"from": 2, "to": 3}, 2, 3)
	})
}

func TestJobSearchIsBoundedAndContinuesWithTheNextLeader(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.Burst(jsapi.MaxJobListScan, func(int) (string, string) { return "s.a", "" })
		n.Publish("s.a", "", "wanted")
		page := must[jsapi.JobSearchResponse](n, "JOB.SEARCH.S", m{"text": "wanted"})
		if len(page.Seqs) > 0 || page.Next == 0 {
			t.Fatalf("first page: %+v", page)
		}
		n.Publish("s.a", "", "wanted, but later")
		n.FailOver()
		n.wantMatches("S", m{"text": "wanted", "from": page.Next, "to": page.To}, jsapi.MaxJobListScan+1)
	})
}

func TestBulkRunCountsEachJobOnce(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.Burst(70, func(int) (string, string) { return "s.a", "" })
		for _, job := range n.Fetch(69) {
			n.confirm(job, "-NAK 1h", "")
		}
		n.WantJobs(70)
		n.PublishJob("s.a", jsapi.HdrJobDelay, "1h")
		seqs := n.searchAll("S", m{"view": "retrying"})
		req := m{"action": "run", "view": "retrying", "seqs": append(slices.Clone(seqs), 1, 70, 71, 999)}
		body, _ := json.Marshal(req)
		var inbox string
		n.Replan(func() { inbox = n.sendJobCall("BULK", string(body)) })
		if reply := n.Reply(inbox).Body; !strings.Contains(reply, `"changed":69,"unmatched":[70,71]}`) {
			t.Fatal(reply)
		}
		n.FailOver()
		n.wantBulk(req, 0, 0)
		n.WantJobs(seqs...)
		n.wantBulk(m{"action": "run", "seqs": []int{70, 71}}, 1, 1)
	})
}

func TestBulkRunOfRetriesEndsNoOtherWait(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		for _, timeout := range []int{10_000, 90_000} {
			job := n.wantWorkflows(n.PublishJob("s.a").Seq)[0]
			n.confirm(job, appending(0, "", "a")+awaiting(fmt.Sprintf(
				`{"name":"step","timeout":60000,"retry":true},{"name":"w","signals":["ok"],"timeout":%d}`, timeout)), "")
		}
		n.wantBulk(m{"action": "run", "view": "retrying", "seqs": n.searchAll("S", m{"view": "retrying"})}, 2, 0)
		for _, job := range n.wantWorkflows(1, 2) {
			n.wantJournal(job, "a", fmt.Sprintf(`{"kind":"wake","name":"step","until":%d}`, time.Now().UnixMilli()))
		}
	})
}

func TestBulkCancelStartsNoSelectedJobAndSparesSchedules(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"allow_msg_schedules": true}, func(t *testing.T, n *node) {
		n.Burst(40, func(int) (string, string) { return "s.a", header(jsapi.HdrJobKey, "k", jsapi.HdrJobBatch, "b") })
		n.PublishJob("s.a", jsapi.HdrJobAfter, "b")
		n.changeSchedule(everyMinute(nil))
		n.wantBulk(m{"action": "cancel", "state": "ready", "seqs": []int{1, 2}}, 1, 0)
		n.jobCall("RUN", m{"seq": 2, "delay": "1h"})
		pull := n.Pull("W", `{"batch":10}`)
		n.wantBulk(m{"action": "cancel", "seqs": append(n.searchAll("S", m{}), 42)}, 40, 0)
		n.WantNoReply(pull, "all jobs were cancelled")
		n.WantStored(42)
		records := n.records()
		if len(records) != 41 || slices.ContainsFunc(records, func(j jsapi.JobInfo) bool { return j.State != jsapi.JobCancelled }) {
			t.Errorf("records: %+v", records)
		}
	})
}

func TestBulkAndSearchRejectBadRequests(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, m{"deny_delete": true}, func(_ *testing.T, n *node) {
		for _, bad := range [][3]string{
			{"BULK.S", `{"action":"drop","seqs":[1]}`, "use run, cancel or purge"},
			{"BULK.S", `{"action":"cancel"}`, "send 1 to 1024"},
			{"BULK.S", `{"action":"run","seqs":[1],"state":"done"}`, "history stream"},
			{"BULK.S", `{"action":"run","seqs":[1],"in":["arguments"]}`, `needs the "text"`},
			{"BULK.S", `{"action":"run","seqs":[1],"text":"a","in":["payload"]}`, "current_error, earlier_error"},
			{"BULK.S", `{"action":"cancel","seqs":[1],"text":"a","view":"ended","state":"dead"}`, "in the queue"},
			{"SEARCH.S", `{"group":true,"view":"records"}`, "stored jobs"},
			{"SEARCH.D", `{"group":true}`, "accepts only"},
			{"BULK.D", `{"action":"cancel","seqs":[1]}`, "not a job queue"},
			{"SEARCH.S", `{"view":"counts"}`, "only JOB.LIST"},
			{"SEARCH.S", `{"text":"` + strings.Repeat("x", 257) + `"}`, "at most 256"},
			{"SEARCH.H", `{"tenant":"a"}`, "accepts only"},
		} {
			n.WantError(n.Send("$JS.API.JOB."+bad[0], "", bad[1]), jsapi.CodeBadRequest, bad[2])
		}
		n.WantError(n.sendJobCall("BULK", `{"action":"cancel","seqs":[1]}`), jsapi.CodeStreamMsgDeleteFailed, "deny_delete")
		// The subjects that applications may use do neither.
		for verb, body := range map[string]string{"LIST": `{"text":"a"}`, "CANCEL": `{"seqs":[1]}`, "RUN": `{"seqs":[1]}`} {
			n.WantError(n.sendJobCall(verb, body), jsapi.CodeInvalidJSON, "unknown field")
		}
	})
}

func TestASearchSaysWhereItMatchedAndABulkChangeTakesOnlyCurrentErrors(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		fail := func(job sent, text string) { n.replyWith(job, "-NAK "+text, "", "Holdfast-Retry-After", "1h") }
		for seq := range uint64(3) {
			n.PublishJob("s.a")
			fail(n.WantJobs(seq + 1)[0], "HTTP 503")
		}
		n.jobCall("RUN", m{"seq": 2})
		fail(n.WantJobs(2)[0], "HTTP 404\nTraceback:\n  File \"a.py\"\n    retry_on(\"HTTP 503\")")
		n.jobCall("RUN", m{"seq": 3})
		n.WantJobs(3)
		n.Publish("s.a", "", "about HTTP 503")

		const want = "[{retrying current_error [1]} {retrying earlier_error [2]} " +
			"{running current_error [3]} {ready arguments [4]}]"
		found := must[jsapi.JobSearchResponse](n, "JOB.SEARCH.S", m{"text": "http 503", "group": true})
		if got := fmt.Sprint(found.Groups); got != want {
			t.Fatalf("the groups are %s, want %s", got, want)
		}
		n.wantMatches("S", m{"view": "failing"}, 1, 2, 3)
		req := m{"action": "cancel", "seqs": found.Seqs, "text": "http 503", "view": "retrying"}
		reply := must[jsapi.JobBulkResponse](n, "JOB.BULK.S", req)
		if reply.Changed != 1 || !slices.Equal(reply.Unmatched, []uint64{4, 3, 2}) {
			t.Fatalf("the cancel replies %+v", reply)
		}
		delete(req, "view")
		n.wantBulk(req, 1, 0)
		req["in"] = []string{"arguments"}
		n.wantBulk(req, 1, 0)
		n.wantMatches("S", m{}, 2)
	})
}
