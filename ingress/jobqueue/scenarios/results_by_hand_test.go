package scenarios_test

import (
	"cmp"
	"encoding/json"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (n *node) wantResultRejected(verb string, request m, text string) {
	n.T.Helper()
	body, _ := json.Marshal(request)
	n.WantError(n.sendJobCall(verb, string(body)), jsapi.CodeBadRequest, text)
}

func TestAResultByHandMustBeReadable(t *testing.T) {
	t.Parallel()
	const text = "sent by hand"
	for name, c := range map[string]struct {
		payload, result      string
		positioned, rejected bool
	}{
		"no result for a join":        {positioned: true, rejected: true},
		"text for a join":             {result: text, positioned: true, rejected: true},
		"JSON for a join":             {result: "null", positioned: true},
		"a payload in text":           {payload: "lamp", result: text, positioned: true},
		"text for a mere waiter":      {result: text},
		"no result for a mere waiter": {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.PublishJob("s.a")
				n.finishJobs("+ACK 42", 1) // the results of other jobs do not matter
				member := []string{hdrBatch, "b"}
				if c.positioned {
					member = append(member, hdrPosition, "0")
				}
				n.Reply(n.Send("s.a", header(member...), cmp.Or(c.payload, "{}")))
				n.PublishJob("s.join", jsapi.HdrJobAfter, "b")
				request := m{"seq": 2, "result": []byte(c.result)}
				if !c.rejected {
					n.jobCall("FINISH", request)
					return
				}
				n.wantResultRejected("FINISH", request, "as JSON")
				n.finishJobs("+TERM", 2)
				n.wantResultRejected("SKIP", request, "as JSON")
			})
		})
	}
}

func TestAReplacedResultReachesADeadWaiter(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.PublishJob("s.a", hdrBatch, "b", hdrPosition, "0")
		n.PublishJob("s.join", jsapi.HdrJobAfter, "b")
		n.finishJobs("+TERM", 1)
		n.jobCall("SKIP", m{"seq": 1, "result": []byte("1")})
		n.finishJobs("+TERM 1 is no text", 3)
		disturb()
		if info := n.jobCall("SKIP", m{"seq": 1, "result": []byte("2")}); string(info.Result) != "1" {
			t.Errorf("a repeat has changed the result to %s", info.Result)
		}
		n.jobCall("FINISH", m{"seq": 1, "result": []byte(`"a"`), "replace": true})
		disturb()
		if info := n.jobCall("INFO", m{"seq": 1}); string(info.Result) != `"a"` || info.ByHand != jsapi.ByHandSkipped {
			t.Errorf("the job is %+v", info)
		}
		n.wantRedriven(1, 0)
		n.wantResults("b", 0, `0 1 done "a"`)
		n.wantBatch("b", 0, 1, 0)
		n.finishJobs("+ACK 3", 4)
		n.wantResultRejected("SKIP", m{"seq": 4, "result": []byte("4"), "replace": true}, "set by hand")
	})
}

func TestAReplacedResultSupersedesTheCopyOfItsParent(t *testing.T) {
	t.Parallel()
	const replaced = `{"kind":"results","name":"m","batch":"b"}` + "\t" + `["ImEi"]`
	for _, dies := range []bool{false, true} {
		disturbed(t, func(_ *testing.T, n *node, disturb func()) {
			n.PublishJob("s.parent")
			parent := n.wantWorkflows(1)[0]
			n.PublishJob("s.child", child(parent, "b", 0, jsapi.HdrJobDelay, "forever")...)
			n.confirm(parent, appending(0, "", mapWaiting)+awaiting(waitForMap), "")
			n.jobCall("FINISH", m{"seq": 2, "result": []byte("42")})
			parent = n.wantWorkflows(1)[0]
			request := m{"seq": 2, "result": []byte(`"a"`), "replace": true}
			n.wantResultRejected("FINISH", request, "is running")
			if dies {
				n.confirm(parent, "+TERM", "")
				disturb()
				n.jobCall("FINISH", request)
				disturb()
				n.wantRedriven(1, 0)
				n.wantJournal(n.wantWorkflows(3)[0], mapWaiting, mapResults, mapDone, replaced, `{"kind":"redrive"}`)
				return
			}
			n.Reply(n.Send(parent.Reply, header("X-Holdfast-Unstarted", "true", "X-Holdfast-Unreadable", "no text"), "+SNOOZE 15s"))
			n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByUnreadable)
			n.jobCall("FINISH", request)
			n.wantJournal(n.wantWorkflows(1)[0], mapWaiting, mapResults, mapDone, replaced)
		})
	}
}
