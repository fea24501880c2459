package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// heldCalls are requests that may be kept, with the groups' leader gone.
var heldCalls = map[string]string{
	"INFO": "", "STREAM.INFO.S": "", "STREAM.LIST": "", "STREAM.NAMES": "", "STREAM.INFO.none": "",
	"CONSUMER.INFO.S.C": "", "CONSUMER.LIST.S": "", "CONSUMER.NAMES.S": "",
	"STREAM.CREATE.S": createS, "STREAM.CREATE.N": `{"name":"N","subjects":["n"],"retention":"limits","storage":"file"}`,
	"CONSUMER.DURABLE.CREATE.S.D": `{"stream_name":"S","config":{"durable_name":"D","ack_policy":"explicit"}}`,
}

// TestDeadLeaderStillNamed: a request that comes while a dead node is still named as
// the leader is answered by the next one, once; what destroys data gets an error instead.
func TestDeadLeaderStillNamed(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		n1.fill(2)
		n2, n3 := n1.addNode("n2", Config{}), n1.addNode("n3", Config{})
		n1.Crash()
		inboxes := map[string]string{}
		ask := func(call, body string) {
			inbox := n1.NewInbox()
			inboxes[call] = inbox
			for _, n := range []*node{n2, n3} {
				n.Hub.Client.Inject(Msg{Subject: "$JS.API." + call, Reply: inbox, Data: []byte(body)})
			}
		}
		for call, body := range heldCalls {
			ask(call, body)
		}
		for _, call := range []string{"STREAM.PURGE.S", "STREAM.DELETE.none", "CONSUMER.DELETE.S.none"} {
			ask(call, "")
		}
		pass(2 * time.Second)
		for call, inbox := range inboxes {
			n2.WantNoReply(inbox, call+" has no leader yet")
		}
		n2.TakeOver(n1.Node)
		pass(10 * time.Second)
		for call, inbox := range inboxes {
			if _, held := heldCalls[call]; !held {
				n2.WantError(inbox, jsapi.CodeClusterNotAvail, "may or may not have been executed")
				n3.WantNoReply(inbox, "n2 leads")
				continue
			}
			body := n2.Reply(inbox).Body
			if strings.Contains(body, `"error"`) != (call == "STREAM.INFO.none") {
				t.Errorf("%s: %s", call, body)
			}
			n3.WantNoReply(inbox, "n2 leads")
		}
		if st := n2.StreamState(); st.Msgs != 2 || st.Consumers != 2 {
			t.Fatalf("state %+v", st)
		}
	})
}

// TestSpareIsDroppedWhenTheLeaderLives: at the edge of request.SureAfter.
func TestSpareIsDroppedWhenTheLeaderLives(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		heard time.Duration // after the request, of a leader that dies then
		want  int           // answers of the next one
	}{
		"not since":      {0, 1},
		"too soon after": {request.SureAfter - time.Millisecond, 1},
		"long after":     {request.SureAfter, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n1 *node) {
				n1.CreateStream(nil)
				n2 := n1.addNode("n2", Config{})
				inbox := n2.Send("$JS.API.STREAM.INFO.S", "", "")
				if got := n2.Server.Stats().Held; got != 1 {
					t.Fatalf("%d kept", got)
				}
				pass(tc.heard)
				n1.Crash()
				pass(time.Second)
				if got := n2.Server.Stats().Held; got != tc.want {
					t.Fatalf("%d kept after a second, want %d", got, tc.want)
				}
				n2.TakeOver(n1.Node)
				pass(time.Second)
				if got := len(n2.Hub.Leaf.To(inbox)); got != tc.want {
					t.Fatalf("%d answers, want %d", got, tc.want)
				}
			})
		})
	}
}

// TestOneAnswerOverATransfer: a request that comes while a leader can not answer any
// more and its successor is not there yet is answered by one of them.
func TestOneAnswerOverATransfer(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n2, n3 := n1.addNode("n2", Config{}), n1.addNode("n3", Config{})
		n1.Term.Set(func() { n1.Term.Lease = false }) // void: the transfer has begun
		inbox := n1.NewInbox()
		for _, n := range []*node{n1, n2, n3} {
			n.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.S", Reply: inbox})
		}
		pass(10 * time.Millisecond)
		n2.TakeOver(n1.Node)
		pass(10 * time.Second)
		n2.Reply(inbox)
		n1.WantNoReply(inbox, "it does not lead any more")
		n3.WantNoReply(inbox, "it never led")
	})
}

// TestOneAnswerWhenTheTransferFails: the old leader goes on, and it alone answers.
func TestOneAnswerWhenTheTransferFails(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n2 := n1.addNode("n2", Config{})
		n1.Term.Set(func() { n1.Term.Lease = false })
		inbox := n1.NewInbox()
		for _, n := range []*node{n1, n2} {
			n.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.S", Reply: inbox})
		}
		pass(time.Second)
		n1.Term.Set(func() { n1.Term.Lease = true })
		pass(5 * time.Second)
		n1.Reply(inbox)
		n2.WantNoReply(inbox, "n1 leads")
	})
}

// TestOneAnswerOfAPausedLeader: it reads the request when it runs again, and does not
// lead then; the successor has answered.
func TestOneAnswerOfAPausedLeader(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n2 := n1.addNode("n2", Config{})
		n1.Crash() // as the others see it
		inbox := n2.Send("$JS.API.STREAM.INFO.S", "", "")
		pass(2 * time.Second)
		n1.Term.Set(func() { n1.Term.Ended = true }) // elsewhere another one leads
		n1.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.S", Reply: inbox})
		n2.TakeOver(n1.Node)
		pass(10 * time.Second)
		n2.Reply(inbox)
		n1.WantNoReply(inbox, "n2 leads")
	})
}

// TestLeaderThatLostACallLongAgoSaysSo: nobody else has it any more.
func TestLeaderThatLostACallLongAgoSaysSo(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n2 := n1.addNode("n2", Config{})
		n1.Term.Set(func() { n1.Term.Lease = false })
		inbox := n1.NewInbox()
		for _, n := range []*node{n1, n2} {
			n.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.S", Reply: inbox})
		}
		pass(3 * request.SureAfter) // n2 hears of n1 all the while
		n2.TakeOver(n1.Node)
		pass(10 * time.Second)
		n1.WantError(inbox, jsapi.CodeClusterNotAvail, "")
		n2.WantNoReply(inbox, "the leader had it")
	})
}

// TestCreateInFlightAtTheEndOfATerm: young, the successor answers it; old, the term does.
func TestCreateInFlightAtTheEndOfATerm(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		age       time.Duration
		successor bool
	}{"young": {2*request.SureAfter - time.Millisecond, true}, "old": {2 * request.SureAfter, false}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n1 *node) {
				n1.CreateStream(nil)
				n2 := n1.addNode("n2", Config{})
				n1.Term.Hold()
				if tc.successor {
					n1.Meta.Set(func() { n1.Meta.Dead[1] = time.Now() })
				}
				inbox := n1.NewInbox()
				for _, n := range []*node{n1, n2} {
					n.Hub.Client.Inject(Msg{
						Subject: "$JS.API.CONSUMER.DURABLE.CREATE.S.D", Reply: inbox,
						Data: []byte(heldCalls["CONSUMER.DURABLE.CREATE.S.D"]),
					})
				}
				pass(tc.age)
				n2.TakeOver(n1.Node)
				pass(10 * time.Second)
				if !tc.successor {
					n1.WantError(inbox, jsapi.CodeClusterNotAvail, "")
					n2.WantNoReply(inbox, "n1 has answered")
					return
				}
				n1.WantNoReply(inbox, "n2 has it")
				if body := n2.Reply(inbox).Body; strings.Contains(body, `"error"`) {
					t.Fatalf("answer %s", body)
				}
			})
		})
	}
}

// TestSpareCreateBehindADelete: what a delete removed does not come back.
func TestSpareCreateBehindADelete(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ create, destroy string }{
		"consumer": {"CONSUMER.DURABLE.CREATE.S.D", "CONSUMER.DELETE.S.D"},
		"stream":   {"STREAM.CREATE.N", "STREAM.DELETE.N"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n1 *node) {
				n1.CreateStream(nil)
				n2 := n1.addNode("n2", Config{})
				for _, call := range []string{tc.create, tc.destroy} {
					inbox := n1.NewInbox()
					for _, n := range []*node{n1, n2} {
						n.Hub.Client.Inject(Msg{Subject: "$JS.API." + call, Reply: inbox, Data: []byte(heldCalls[call])})
						wait()
					}
					if body := n1.Reply(inbox).Body; strings.Contains(body, `"error"`) {
						t.Fatalf("%s: %s", call, body)
					}
				}
				n1.Crash()
				pass(time.Second)
				n2.TakeOver(n1.Node)
				pass(5 * time.Second)
				n2.WantError(n2.Send("$JS.API.CONSUMER.INFO.S.D", "", ""), jsapi.CodeConsumerNotFound, "")
				n2.WantError(n2.Send("$JS.API.STREAM.INFO.N", "", ""), jsapi.CodeStreamNotFound, "")
			})
		})
	}
}

// TestSparesMakeRoom: requests without a leader come first, and of the spares the
// oldest goes.
func TestSparesMakeRoom(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n2 := n1.addNode("n2", Config{HoldMax: 3})
		n1.Crash()
		var spares []string
		for range 4 {
			spares = append(spares, n2.Send("$JS.API.STREAM.INFO.S", "", ""))
		}
		n1.Meta.Set(func() { delete(n1.Meta.Leaders, 1) })
		alone := n2.Send("$JS.API.STREAM.INFO.S", "", "")
		if got := n2.Server.Stats().Held; got != 3 {
			t.Fatalf("%d kept, want the edge 3", got)
		}
		n2.TakeOver(n1.Node)
		pass(time.Second)
		n2.Reply(alone)
		for i, inbox := range spares {
			if got := len(n2.Hub.Leaf.To(inbox)); got != map[bool]int{true: 1}[i >= 2] {
				t.Fatalf("spare %d: %d answers", i, got)
			}
		}
	})
}

// TestManySparesOfALivingLeader: they go by themselves, and do not pile up.
func TestManySparesOfALivingLeader(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n2 := n1.addNode("n2", Config{})
		for i := range 3 * ingress.DefaultHoldMax {
			n2.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.S", Reply: fmt.Sprint("_INBOX.many.", i)})
		}
		if got := n2.Server.Stats().Held; got != ingress.DefaultHoldMax {
			t.Fatalf("%d kept, want %d", got, ingress.DefaultHoldMax)
		}
		pass(request.SureAfter + 2*request.RetryEvery)
		if got := n2.Server.Stats().Held; got != 0 {
			t.Fatalf("%d kept of a leader that lives", got)
		}
	})
}

func TestTheNextLeaderAnswersAReadOfResults(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n1 *node) {
		n1.CreateJobQueue(nil, m{jsapi.MetaHistory: "H"})
		n1.PublishJob("s.a", jsapi.HdrJobBatch, "b", jsapi.HdrJobPosition, "0")
		n2 := n1.addNode("n2", Config{})
		n1.Crash()
		inbox := n2.Send("$JS.API.JOB.RESULTS.S", "", `{"batch":"b"}`)
		n2.TakeOver(n1.Node)
		pass(time.Second)
		n2.WantAck(inbox, `{"type":"io.nats.jetstream.api.v1.job_results_response","pending":1,"results":[]}`)
	})
}
