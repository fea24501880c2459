package ingress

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
	n.w.t.Helper()
	must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.T", m{"name": "T", "subjects": []string{"t"}})
}

// flood injects messages for S from one client without waiting, and returns their reply subjects.
func (n *node) flood(count, size int) []string {
	replies := make([]string, count)
	for i := range replies {
		replies[i] = fmt.Sprint("_INBOX.flood.", i)
		n.hub.conn.inject(Msg{Subject: "s.a", Reply: replies[i], Data: make([]byte, size)})
	}
	wait()
	return replies
}

func TestAPublishDoesNotWaitBehindAnotherStreamsBacklog(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 100 << 10} {
		inWorld(t, Config{Plan: plan.Config{MaxMessages: 128, MaxBytes: 128 << 10}}, func(t *testing.T, n *node) {
			n.stream(nil)
			n.otherStream()
			n.term.hold()
			replies := n.flood(min(2000, 4<<20/size), size)
			other := n.publish("t", "", "x")
			// The envelopes in flight, the one that is forming, and one round of the flooded stream.
			for range plan.DefaultInFlight + 3 {
				n.term.commit()
			}
			n.wantAck(other, `{"stream":"T","seq":1}`)
			last := replies[len(replies)-1]
			n.silent(last, "the flood is still waiting")
			purge := n.send("$JS.API.STREAM.PURGE.S", "", "")
			n.term.release()
			n.wantAck(last, fmt.Sprintf(`{"stream":"S","seq":%d}`, len(replies)))
			if got, want := n.answer(purge).body, fmt.Sprintf(`"purged":%d`, len(replies)); !strings.Contains(got, want) {
				t.Errorf("a purge behind the flood answered %s, want %s", got, want)
			}
		})
	}
}

func TestOnlyTheFloodingClientIsRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{Budget: 100 << 10, MaxMessages: 1}}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.otherStream()
		for range 2 { // the reserve is given back
			n.term.hold()
			replies := n.flood(300, 100)
			admitted := []string{n.publish("s.a", "", "same stream"), n.send("$JS.API.STREAM.PURGE.S", "", "")}
			for range 10 {
				admitted = append(admitted, n.publish("t", "", "other stream"))
			}
			more := n.flood(301, 100)[300]
			n.wantError(more, jsapi.CodeStreamTooManyRequests, "")
			n.term.release()
			for _, inbox := range admitted {
				if got := n.answer(inbox).body; strings.Contains(got, "error") {
					t.Errorf("another client got %s", got)
				}
			}
			if got := n.hub.link.to(replies[0]); !strings.Contains(got[len(got)-1].body, `"seq"`) {
				t.Errorf("the start of the flood got %+v", got)
			}
			n.hub.link.sent = nil
		}
	})
}

func TestManyReadsDelayOnlyTheirOwnStream(t *testing.T) {
	t.Parallel()
	var longest atomic.Int64
	observe := func(d time.Duration) { longest.Store(max(longest.Load(), int64(d))) }
	inWorld(t, Config{ObserveTurn: observe}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.otherStream()
		const reads, each = 200, time.Millisecond
		resume := n.stall()
		n.hub.link.count = func() int { <-time.After(each); return 0 }
		for range reads {
			n.hub.conn.inject(Msg{Subject: "$JS.API.STREAM.INFO.S", Reply: "reads"})
		}
		n.hub.conn.inject(Msg{Subject: "t", Reply: "publish"})
		n.hub.conn.inject(Msg{Subject: "$JS.API.STREAM.INFO.T", Reply: "info"})
		began := time.Now()
		resume()
		pass(time.Second)
		for _, inbox := range []string{"publish", "info"} {
			if waited := n.answer(inbox).at.Sub(began); waited > 20*each {
				t.Errorf("the %s of the other stream waited %v", inbox, waited)
			}
		}
		if got := len(n.hub.link.to("reads")); got != reads {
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
		n.stream(nil)
		n.consumer("C", nil)
		resume := n.stall()
		n.flood(20, 1)
		first := n.pull("C", pullMany(1))
		var last string
		for range 10 {
			last = n.pull("C", pullMany(1))
		}
		ack := n.send("$JS.ACK.S.C.1.1.1.0.0", "", strings.Repeat(" ", 100))
		resume()
		wantSeqs(t, n, first, 1)
		for inbox, status := range map[string]string{last: "NATS/1.0 429", ack: "NATS/1.0 503"} {
			if got := n.answer(inbox).header; !strings.HasPrefix(got, status) {
				t.Errorf("got %q, want %s", got, status)
			}
		}
	})
}

func TestManyBusyConsumersDelayOnlyTheirOwnStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.otherStream()
		const consumers, each = 50, time.Millisecond
		for i := range consumers {
			n.consumer(fmt.Sprint("C", i), nil)
		}
		must[jsapi.ConsumerResponse](n, "CONSUMER.CREATE.T.C", m{"stream_name": "T", "config": m{"durable_name": "C"}})
		n.publish("s.a", "", "x")
		n.publish("t", "", "x")
		resume := n.stall()
		n.hub.link.count = func() int { <-time.After(each); return 0 }
		for i := range consumers {
			n.hub.conn.inject(Msg{Subject: fmt.Sprint("$JS.API.CONSUMER.MSG.NEXT.S.C", i), Reply: "busy"})
		}
		n.hub.conn.inject(Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.T.C", Reply: "other"})
		began := time.Now()
		resume()
		pass(time.Second)
		if waited := n.answer("other").at.Sub(began); waited > 3*each {
			t.Errorf("the other stream's worker waited %v", waited)
		}
		if got := len(n.deliveries("busy")); got != consumers {
			t.Errorf("%d deliveries, want %d", got, consumers)
		}
	})
}
