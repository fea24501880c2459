package scenarios_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// wantRequest sends a request about job 1 with an ID, which may be empty. want is ok, duplicate, or a part of the error.
func (n *node) wantRequest(verb, id, fields, want string) {
	n.T.Helper()
	var block string
	if id != "" {
		block = header("X-Holdfast-Request-Id", id)
	}
	body := n.Reply(n.Send("$JS.API.JOB."+verb+".S", block, `{"seq":1,"follow":true`+fields+`}`)).Body
	var reply jsapi.JobSignalResponse
	got := "ok"
	switch err := json.Unmarshal([]byte(body), &reply); {
	case err != nil || strings.Contains(body, "receipts"):
		n.T.Fatalf("the reply is %s (%v)", body, err)
	case reply.Error != nil:
		got = reply.Error.Description
	case reply.Duplicate:
		got = "duplicate"
	}
	if !strings.Contains(got, want) {
		n.T.Fatalf("%s %s with the ID %q got %q, want %q", verb, fields, id, got, want)
	}
}

const paid = `,"name":"paid"`

func chatMessage(id any) string { return fmt.Sprintf(`,"topic":"chat","message_id":"%v"`, id) }

func TestARepeatedSignalOrMessageSucceedsAfterTheEnd(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*node, sent){
		"done":      func(n *node, job sent) { n.confirm(job, "+ACK", "") },
		"dead":      func(n *node, job sent) { n.confirm(job, "+TERM", "") },
		"cancelled": func(n *node, _ sent) { n.jobCall("CANCEL", m{"seq": 1}) },
		"skipped": func(n *node, job sent) {
			n.confirm(job, "+TERM", "")
			n.jobCall("SKIP", m{"seq": 1})
		},
		"redriven and done": func(n *node, job sent) {
			n.confirm(job, "+TERM", "")
			deadPair{n}.wantRedriven(n.Send(redriveS, "", ""), 1, 0, 0)
			n.confirm(n.WantJobs(2)[0], "+ACK", "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				sendAll := func() {
					n.wantRequest("SIGNAL", "first", paid, "ok")
					n.wantRequest("SIGNAL", "second", paid, "duplicate")
					n.wantRequest("SIGNAL", "third", chatMessage("m"), "ok")
					n.wantRequest("SIGNAL", "", chatMessage("m"), "duplicate")
				}
				n.PublishJob("s.a")
				sendAll()
				sendAll()
				end(n, n.WantJobs(1)[0])
				n.FailOver()
				sendAll()
				n.wantRequest("SIGNAL", "new", paid, "has ended")
				n.wantRequest("SIGNAL", "", paid, "has ended")
				n.wantRequest("SIGNAL", "new", chatMessage("first"), "has ended")
				n.wantRequest("SIGNAL", "", `,"topic":"chat"`, "has ended")
			})
		})
	}
}

func TestARepeatedRequestHasNoSecondEffect(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		n.wantRequest("SIGNAL", "signal", paid, "ok")
		n.confirm(n.wantWorkflows(1)[0], `+RESTART {"signals":["paid"]}`+"\n", "")
		n.wantRequest("SIGNAL", "signal", paid, "ok")
		n.confirm(n.wantWorkflows(1)[0], awaiting(`{"name":"nap","timeout":60000}`), "")
		n.wantRequest("RUN", "run", "", "ok")
		job := n.wantWorkflows(1)[0]
		n.wantRequest("RUN", "run", "", "ok")
		n.wantRequest("RUN", "rejected", "", "is running")
		approval := awaiting(`{"name":"paid","signals":["paid"],"timeout":60000}`)
		n.confirm(job, approval, "") // the next round does not get the signal again
		n.wantRequest("RUN", "run", "", "ok")
		n.wantWorkflows() // and its wait has not timed out
		n.wantRequest("FORGET", "forget", `,"step":"nap"`, "ok")
		n.confirm(n.wantWorkflows(1)[0], approval, "")
		n.wantRequest("FORGET", "forget", `,"step":"nap"`, "ok")
		n.wantWorkflows()
		n.savedBytes()
		n.jobCall("CANCEL", m{"seq": 1})
		n.wantRequest("RUN", "run", "", "ok")
		n.wantRequest("RUN", "rejected", "", "has ended")
		if left := n.savedBytes(); left != 0 {
			t.Errorf("%d bytes of state are left", left)
		}
	})
}

func TestRequestsDoNotDisplaceTheIDsOfMessages(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a")
		n.wantRequest("SIGNAL", "", chatMessage("early"), "ok")
		n.wantRequest("SIGNAL", "", paid, "ok")
		for i := range 1001 {
			n.Send("$JS.API.JOB.SIGNAL.S", header("X-Holdfast-Request-Id", fmt.Sprint(i)), `{"seq":1`+paid+`}`)
		}
		n.confirm(n.WantJobs(1)[0], "+ACK", "")
		n.wantRequest("SIGNAL", "", chatMessage("early"), "duplicate")
		n.wantRequest("SIGNAL", "0", paid, "has ended")
		n.wantRequest("SIGNAL", "1", paid, "duplicate")
		n.wantRequest("SIGNAL", "1000", paid, "duplicate")
	})
}
