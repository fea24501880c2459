package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The leader of group 0 may see a new stream as live before the stream's own leader does. It does not reply then.
func TestRequestJustAfterACreateIsAnsweredByALaggingLeader(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		lag     time.Duration
		replies int
	}{
		"the stream goes live at once":        {10 * time.Millisecond, 1},
		"group 0 has replied in the meantime": {2 * request.SureAfter, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n1 *node) {
				n1.Term.Hold()
				created := n1.Send("$JS.API.STREAM.CREATE.S", "", createS)
				gate := make(chan struct{})
				n1.Meta.Block(gate)
				n1.Meta.Set(func() { n1.Meta.Leader = "n2" })
				n1.Term.Release()
				wait()
				var inboxes []string
				for _, call := range []string{"STREAM.INFO.S", "STREAM.CREATE.S", "CONSUMER.DURABLE.CREATE.S.D"} {
					inboxes = append(inboxes, n1.Send("$JS.API."+call, "", heldCalls[call]))
				}
				pass(tc.lag)
				close(gate)
				pass(2 * time.Second)
				n1.Reply(created)
				for _, inbox := range inboxes {
					got := n1.Hub.Leaf.To(inbox)
					failed := len(got) > 0 && strings.Contains(got[0].Body, `"error"`)
					if len(got) != tc.replies || failed {
						t.Errorf("replies %+v, want %d without an error", got, tc.replies)
					}
				}
				if held := n1.Server.Stats().Held; held != 0 {
					t.Errorf("%d requests are still held", held)
				}
			})
		})
	}
}

func TestAQueueThatHasConfirmedAJobIsNotReportedAsMissing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		info := func() string { return n.Send("$JS.API.JOB.INFO.S", "", `{"seq":1}`) }
		n.WantError(info(), jsapi.CodeStreamNotFound, "stream not found")
		n.Term.Hold()
		n.Call("STREAM.CREATE.S", `{"name":"S","subjects":["s.>"],"retention":"workqueue","metadata":{"holdfast.jobs":"true"}}`)
		gate := make(chan struct{})
		n.Meta.Block(gate)
		n.Term.Release()
		wait()
		n.WantAck(n.Publish("s.a", "", "x"), `{"stream":"S","seq":1}`)
		n.WantError(info(), jsapi.CodeClusterNotAvail, "the queue is being created; repeat the request")
		close(gate)
		pass(time.Second)
		if got := n.Reply(info()).Body; !strings.Contains(got, `"subject":"s.a"`) {
			t.Errorf("the job's info is %s", got)
		}
	})
}

// The old leader replies to a step-down once its successor serves, so an error of the successor would come first.
func TestASuccessorIgnoresAStepDownThatCameJustAfterACreate(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n1 *node) {
		n2 := n1.addNode("n2", Config{})
		n1.Term.Hold()
		created := n1.Send("$JS.API.STREAM.CREATE.S", "", createS)
		gate := make(chan struct{})
		n1.Meta.Block(gate)
		n1.Term.Release()
		wait()
		inbox := n2.Send("$JS.API.STREAM.LEADER.STEPDOWN.S", "", "")
		close(gate)
		wait()
		n1.Reply(created)
		n2.TakeOver(n1.Node)
		pass(2 * time.Second)
		n2.WantNoReply(inbox, "the old leader replies")
	})
}
