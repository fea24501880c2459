package scenarios_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// otherStream creates stream T of subject t.
func (n *node) otherStream() {
	n.T.Helper()
	must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.T", m{"name": "T", "subjects": []string{"t"}})
}

// flood injects messages for S from one client without waiting, and returns their reply subjects.
func (n *node) flood(count, size int) []string {
	replies := make([]string, count)
	for i := range replies {
		replies[i] = fmt.Sprint("_INBOX.flood.", i)
		n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: replies[i], Data: make([]byte, size)})
	}
	wait()
	return replies
}

func TestAPublishDoesNotWaitBehindAnotherStreamsBacklog(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 100 << 10} {
		inWorld(t, Config{Plan: plan.Config{MaxMessages: 128, MaxBytes: 128 << 10}}, func(t *testing.T, n *node) {
			n.CreateStream(nil)
			n.otherStream()
			n.Term.Hold()
			replies := n.flood(min(2000, 4<<20/size), size)
			other := n.Publish("t", "", "x")
			// The envelopes in flight, the open one, and one round of the flooded stream.
			for range plan.DefaultInFlight + 3 {
				n.Term.Commit()
			}
			n.WantAck(other, `{"stream":"T","seq":1}`)
			last := replies[len(replies)-1]
			n.WantNoReply(last, "the flood is still waiting")
			purge := n.Send("$JS.API.STREAM.PURGE.S", "", "")
			n.Term.Release()
			n.WantAck(last, fmt.Sprintf(`{"stream":"S","seq":%d}`, len(replies)))
			if got, want := n.Reply(purge).Body, fmt.Sprintf(`"purged":%d`, len(replies)); !strings.Contains(got, want) {
				t.Errorf("a purge behind the flood answered %s, want %s", got, want)
			}
		})
	}
}

func TestOnlyTheFloodingClientIsRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{Budget: 100 << 10, MaxMessages: 1}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.otherStream()
		for range 2 { // the reserve is given back
			n.Term.Hold()
			replies := n.flood(300, 100)
			admitted := []string{n.Publish("s.a", "", "same stream"), n.Send("$JS.API.STREAM.PURGE.S", "", "")}
			for range 10 {
				admitted = append(admitted, n.Publish("t", "", "other stream"))
			}
			more := n.flood(301, 100)[300]
			n.WantError(more, jsapi.CodeStreamTooManyRequests, "")
			n.Term.Release()
			for _, inbox := range admitted {
				if got := n.Reply(inbox).Body; strings.Contains(got, "error") {
					t.Errorf("another client got %s", got)
				}
			}
			if got := n.Hub.Leaf.To(replies[0]); !strings.Contains(got[len(got)-1].Body, `"seq"`) {
				t.Errorf("the start of the flood got %+v", got)
			}
			n.Hub.Leaf.Messages = nil
		}
	})
}

func TestManyReadsDelayOnlyTheirOwnStream(t *testing.T) {
	t.Parallel()
	var longest atomic.Int64
	observe := func(d time.Duration) { longest.Store(max(longest.Load(), int64(d))) }
	inWorld(t, Config{TurnObserver: func(uint32) func(time.Duration) { return observe }}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.otherStream()
		const reads, each = 200, time.Millisecond
		resume := n.Stall()
		n.Hub.Leaf.CountChecks = func() int { <-time.After(each); return 0 }
		for range reads {
			n.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.S", Reply: "reads"})
		}
		n.Hub.Client.Inject(Msg{Subject: "t", Reply: "publish"})
		n.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.T", Reply: "info"})
		began := time.Now()
		resume()
		pass(time.Second)
		for _, inbox := range []string{"publish", "info"} {
			if waited := n.Reply(inbox).At.Sub(began); waited > 20*each {
				t.Errorf("the %s of the other stream waited %v", inbox, waited)
			}
		}
		if got := len(n.Hub.Leaf.To("reads")); got != reads {
			t.Errorf("%d reads answered, want %d", got, reads)
		}
		if got := time.Duration(longest.Load()); got < each || got > 10*each {
			t.Errorf("the longest turn took %v", got)
		}
	})
}

func TestPullsAndAcksOutlastAFullQueueAndAreNeverDroppedSilently(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{QueueBytes: 4000}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		resume := n.Stall()
		n.flood(20, 1)
		first := n.Pull("C", pullMany(1))
		var last string
		for range 10 {
			last = n.Pull("C", pullMany(1))
		}
		ack := n.Send("$JS.ACK.S.C.1.1.1.0.0", "", strings.Repeat(" ", 100))
		resume()
		wantSeqs(t, n, first, 1)
		for inbox, status := range map[string]string{last: "NATS/1.0 429", ack: "NATS/1.0 503"} {
			if got := n.Reply(inbox).Header; !strings.HasPrefix(got, status) {
				t.Errorf("got %q, want %s", got, status)
			}
		}
	})
}

func TestManyBusyConsumersDelayOnlyTheirOwnStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.otherStream()
		const consumers, each = 50, time.Millisecond
		for i := range consumers {
			n.CreateConsumer(fmt.Sprint("C", i), nil)
		}
		must[jsapi.ConsumerResponse](n, "CONSUMER.CREATE.T.C", m{"stream_name": "T", "config": m{"durable_name": "C"}})
		n.Publish("s.a", "", "x")
		n.Publish("t", "", "x")
		resume := n.Stall()
		n.Hub.Leaf.CountChecks = func() int { <-time.After(each); return 0 }
		for i := range consumers {
			n.Hub.Client.Inject(Msg{Subject: fmt.Sprint("$JS.API.CONSUMER.MSG.NEXT.S.C", i), Reply: "busy"})
		}
		n.Hub.Client.Inject(Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.T.C", Reply: "other"})
		began := time.Now()
		resume()
		pass(time.Second)
		if waited := n.Reply("other").At.Sub(began); waited > 3*each {
			t.Errorf("the other stream's worker waited %v", waited)
		}
		if got := len(n.Deliveries("busy")); got != consumers {
			t.Errorf("%d deliveries, want %d", got, consumers)
		}
	})
}
