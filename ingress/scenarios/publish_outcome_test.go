package scenarios_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestPublishWithoutALeaseIsAnsweredLateAndNotPlanned(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Set(func() { n.Term.Lease = false })
		inbox := n.Publish("s.a", "", "x")
		pass(plan.DefaultTimeout - time.Millisecond)
		n.WantNoReply(inbox, "a PubAck of the next leader must come first")
		pass(time.Millisecond)
		n.WantError(inbox, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		n.Term.Set(func() { n.Term.Lease = true })
		pass(time.Minute)
		n.Reply(inbox)
		if st := n.StreamState(); st.Msgs != 0 {
			t.Fatalf("%d messages stored, it must not be planned", st.Msgs)
		}
	})
}

// TestFullQueueWithoutALease: that there is no room here does not say that no other leader stored it.
func TestFullQueueWithoutALease(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{QueueBytes: 1000}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		defer n.Stall()()
		n.Term.Set(func() { n.Term.Lease = false })
		var last string
		for dropped := n.Server.Stats().Refused; n.Server.Stats().Refused == dropped; {
			last = n.Publish("s.a", "", "x")
		}
		pass(plan.DefaultTimeout - time.Millisecond)
		n.WantNoReply(last, "a PubAck of another leader must come first")
		pass(time.Millisecond)
		n.WantError(last, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		n.Term.Set(func() { n.Term.Lease = true })
		n.WantError(n.Publish("s.a", "", "x"), jsapi.CodeStreamTooManyRequests, "too many requests")
	})
}

func TestPublishInTheQueueAtTheEndOfATerm(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		inTransit := n.Hub.Client.Handler("s.>")
		inbox := n.NewInbox()
		n.Cancel() // the engine's goroutine does not run before this one waits
		inTransit(&Msg{Subject: "s.a", Reply: inbox})
		n.EndTerm()
		pass(plan.DefaultTimeout - time.Millisecond)
		n.WantNoReply(inbox, "the next leader may have stored it")
		pass(time.Millisecond)
		n.WantError(inbox, jsapi.CodeClusterNotAvail, publish.TextUnknown)
	})
}

func TestTimeoutThenLateApply(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		late := n.Publish("s.a", "", "x")
		pass(plan.DefaultTimeout)
		n.WantNoReply(late, "its time is not over at the edge")
		pass(2 * checkEvery)
		n.WantError(late, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		n.Term.Release()
		wait()
		n.Reply(late)
		if st := n.StreamState(); st.Msgs != 1 {
			t.Fatalf("%d messages, the late one must be there", st.Msgs)
		}
		n.WantAck(n.Publish("s.a", "", "y"), `{"stream":"S","seq":2}`)
	})
}

func TestOverloadByQueue(t *testing.T) {
	t.Parallel()
	const msg = len("s.a") + len("_INBOX.99") + plan.EventOverhead
	inWorld(t, Config{QueueBytes: 3 * msg}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		n.Inboxes = 10
		var inboxes []string
		goOn := n.Stall()
		for range 4 {
			inbox := n.NewInbox()
			n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: inbox})
			inboxes = append(inboxes, inbox)
		}
		goOn()
		got := n.Reply(inboxes[3])
		if want := `{"error":{"code":429,"err_code":10167,"description":"too many requests"},"stream":"S","seq":0}`; got.Body != want {
			t.Fatalf("past the edge: %q, want %q", got.Body, want)
		}
		if !strings.HasPrefix(got.Header, "NATS/1.0 429") {
			t.Fatalf("past the edge: header %q, want status 429", got.Header)
		}
		n.Term.Release()
		for i, inbox := range inboxes[:3] {
			n.WantAck(inbox, fmt.Sprintf(`{"stream":"S","seq":%d}`, i+1))
		}
		if n.Server.Stats().Refused != 1 {
			t.Fatalf("refused %d, want 1", n.Server.Stats().Refused)
		}
	})
}

func TestOverloadByBudget(t *testing.T) {
	t.Parallel()
	cost := publish.New(&publish.Target{Config: &jsapi.StreamConfig{}}, nil,
		&record.Message{Subject: "s.a", Payload: []byte("x")}, "_INBOX.11").Size
	inWorld(t, Config{Plan: plan.Config{Budget: 2 * cost}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		n.Inboxes = 10
		a, b := n.Publish("s.a", "", "x"), n.Publish("s.a", "", "x")
		n.WantNoReply(b, "the budget itself is not too much")
		c := n.Publish("s.a", "", "x")
		n.WantError(c, jsapi.CodeStreamTooManyRequests, "too many requests")
		n.Term.Release()
		n.WantAck(a, `{"stream":"S","seq":1}`)
		n.WantAck(b, `{"stream":"S","seq":2}`)
		n.WantAck(n.Publish("s.a", "", "x"), `{"stream":"S","seq":3}`) // the budget is free again
	})
}

func TestAnswersOfTheAPICountInTheBudget(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{Budget: 3 * plan.EventOverhead}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		var inboxes []string
		for range 3 {
			inboxes = append(inboxes, n.Send("$JS.API.STREAM.PURGE.S", "", ""))
		}
		n.WantNoReply(inboxes[2], "it fits the budget")
		n.WantError(n.Send("$JS.API.STREAM.PURGE.S", "", ""), jsapi.CodeStreamTooManyRequests, "")
		n.Term.Release()
		for _, inbox := range inboxes {
			n.Reply(inbox)
		}
	})
}

// TestAPIAnswersOnce: one that timed out is not answered again when it is applied.
func TestAPIAnswersOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.WantAck(n.Publish("s.a", "", "x"), `{"stream":"S","seq":1}`)
		for _, verb := range []string{
			"STREAM.MSG.DELETE.S", "STREAM.PURGE.S", "CONSUMER.DURABLE.CREATE.S.C", "CONSUMER.DELETE.S.C",
		} {
			n.Term.Hold()
			body := map[string]string{
				"STREAM.MSG.DELETE.S":         `{"seq":1}`,
				"CONSUMER.DURABLE.CREATE.S.C": `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`,
			}[verb]
			inbox := n.Send("$JS.API."+verb, "", body)
			n.WantNoReply(inbox, "it is in flight")
			pass(plan.DefaultTimeout + 2*checkEvery)
			n.WantError(inbox, jsapi.CodeClusterNotAvail, "")
			n.Term.Release()
			n.Reply(inbox)
		}
	})
}

func TestShutdownAnswersEverything(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		pull := n.Pull("C", `{"batch":1,"expires":60000000000}`)
		n.Term.Hold()
		inFlight := n.Publish("s.a", "", "x")
		n.Term.Set(func() { n.Term.Lease = false })
		noLease := n.Publish("s.a", "", "y")
		n.Server.Drain()
		n.EndTerm()
		n.WantError(inFlight, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		if got := n.Reply(pull); !strings.HasPrefix(got.Header, "NATS/1.0 409 Server Shutdown") {
			t.Fatalf("the waiting pull got %q", got.Header)
		}
		n.Server.Close()
		n.WantError(noLease, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		if got := n.Hub.Client.Subjects(); len(got) != 0 {
			t.Fatalf("still subscribed %v", got)
		}
	})
}

// TestKnownOutcomesAreToldAtTheEnd: what was applied is said so although the term is over.
func TestKnownOutcomesAreToldAtTheEnd(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		inbox := n.Publish("s.a", "", "x")
		p := n.Term.Take()
		if err := n.Group.Apply(p.Entry, n.Term.Number()); err != nil {
			t.Fatal(err)
		}
		p.Done(nil)
		n.Cancel() // whichever the engine sees first
		n.EndTerm()
		n.WantAck(inbox, `{"stream":"S","seq":1}`)
	})
}

// TestRebuildKeepsOrder refuses the first of several envelopes: all are planned
// again in the order of arrival, and answered once each.
func TestRebuildKeepsOrder(t *testing.T) {
	t.Parallel()
	inWorld(t, pipelined(), func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		var inboxes []string
		for i := range 6 { // four in flight, the others form
			inboxes = append(inboxes, n.Publish("s.a", "", fmt.Sprint(i)))
		}
		if n.Term.Pending() != 4 {
			t.Fatalf("%d in flight, want 4", n.Term.Pending())
		}
		n.Term.Reject(record.ErrRefused)
		for range 3 {
			n.Term.Commit() // no-ops, for the fence
		}
		n.Term.Release()
		for i, inbox := range inboxes {
			n.WantAck(inbox, fmt.Sprintf(`{"stream":"S","seq":%d}`, i+1))
			m := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", fmt.Sprintf(`{"seq":%d}`, i+1)).Message
			if string(m.Data) != fmt.Sprint(i) {
				t.Fatalf("sequence %d holds %q", i+1, m.Data)
			}
		}
		if n.Term.BarriersAsked() != 1 {
			t.Fatalf("%d barriers, want 1", n.Term.BarriersAsked())
		}
	})
}

// TestNeverProposedIsCertain: what still forms when the term ends, or waits for a
// rebuild, was not stored and never will be.
func TestNeverProposedIsCertain(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{InFlight: 1}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		inFlight := n.Publish("s.a", "", "in flight")
		forming := n.Publish("s.a", "", "forming")
		n.EndTerm()
		n.WantError(inFlight, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		n.WantError(forming, jsapi.CodeClusterNotAvail, publish.TextNotStored)

		n.Lead().Hold()
		refused := n.Publish("s.a", "", "refused")
		n.Term.Set(func() { n.Term.BarrierResults = []error{record.ErrNotLeader} })
		goOn := n.Stall() // the refusal and the next publish in one turn
		n.Term.Take().Done(record.ErrRefused)
		waiting := n.NewInbox()
		n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: waiting})
		goOn()
		n.EndTerm()
		n.WantError(refused, jsapi.CodeClusterNotAvail, publish.TextNotStored)
		n.WantError(waiting, jsapi.CodeClusterNotAvail, publish.TextNotStored)
		n.Lead()
		if st := n.StreamState(); st.Msgs != 0 {
			t.Fatalf("%d messages are stored", st.Msgs)
		}
	})
}

// TestTrafficWhileTermsEnd: publishes and calls from many goroutines while terms
// begin and end and the server closes. What reached the node is answered once.
func TestTrafficWhileTermsEnd(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		var mu sync.Mutex
		reached := map[string]int{}
		var senders sync.WaitGroup
		for g := range 4 {
			senders.Go(func() {
				for i := range 300 {
					inbox := fmt.Sprintf("_INBOX.%d.%d", g, i)
					got := n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: inbox, Data: []byte("x")})
					mu.Lock()
					reached[inbox] = got
					mu.Unlock()
					n.Hub.Client.Inject(Msg{Subject: "$JS.API.CONSUMER.INFO.S.C", Reply: inbox + ".api"})
					n.Hub.Client.Inject(Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.S.C", Reply: inbox + ".pull", Data: []byte(pullOne)})
					n.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.none", Reply: inbox + ".none"})
					<-time.After(time.Millisecond)
				}
			})
		}
		for range 10 {
			<-time.After(20 * time.Millisecond)
			n.EndTerm()
			<-time.After(time.Millisecond)
			n.Lead()
		}
		<-time.After(20 * time.Millisecond)
		n.EndTerm()
		n.Server.Close() // while they still send
		senders.Wait()
		pass(time.Minute)
		answered := 0
		for inbox, got := range reached {
			if replies := len(n.Hub.Leaf.To(inbox)); got > 1 || replies != got {
				t.Fatalf("%s reached %d subscriptions and got %d answers", inbox, got, replies)
			}
			answered += got
			for _, kind := range []string{".api", ".none"} {
				if replies := len(n.Hub.Leaf.To(inbox + kind)); replies > 1 {
					t.Fatalf("%s got %d answers", inbox+kind, replies)
				}
			}
		}
		if answered < 100 {
			t.Fatalf("only %d publishes reached a leader", answered)
		}
	})
}
