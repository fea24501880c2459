package scenarios_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const pushTo = "deliver.here"

// pushWorld has a stream S with messages of a size, and a push consumer C of it that has had time to start.
func pushWorld(t *testing.T, settings m, messages, size int, f func(t *testing.T, n *node)) {
	t.Helper()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_msg_size": size + 1000})
		for range messages {
			n.Publish("s.a", "", strings.Repeat("x", size))
		}
		settings["deliver_subject"] = pushTo
		n.CreateConsumer("C", settings)
		pass(10 * time.Millisecond)
		f(t, n)
	})
}

func (n *node) wantPushed(count int) {
	n.T.Helper()
	if got := len(n.Deliveries(pushTo)); got != count {
		n.T.Fatalf("%d deliveries, want %d", got, count)
	}
}

// lastStatus returns the last status with this text that went to the deliver subject.
func (n *node) lastStatus(text string) sent {
	n.T.Helper()
	for _, s := range slices.Backward(n.Hub.Leaf.To(pushTo)) {
		if strings.HasPrefix(s.Header, "NATS/1.0 "+text) {
			return s
		}
	}
	n.T.Fatalf("no status %q", text)
	return sent{}
}

func TestFlowControlStallsUntilItsReply(t *testing.T) {
	t.Parallel()
	settings := m{"ack_policy": "none", "ack_wait": 0, "flow_control": true, "idle_heartbeat": time.Second}
	pushWorld(t, settings, 8, 500_000, func(t *testing.T, n *node) {
		pass(time.Second)
		n.wantPushed(5)
		request, beat := n.lastStatus(jsapi.StatusFlowControl).Reply, n.lastStatus(jsapi.StatusHeartbeat).Header
		if want := string(jsapi.AppendHeartbeat(nil, 5, 5, request)); beat != want || request == "" {
			t.Fatalf("heartbeat %q, want %q", beat, want)
		}
		n.Ack("$JS.FC.S.C.other", "")
		n.wantPushed(5)
		n.Ack(request, "")
		pass(100 * time.Millisecond)
		n.wantPushed(8)
	})
}

func TestFlowControlReplyAcknowledges(t *testing.T) {
	t.Parallel()
	pushWorld(t, m{"ack_policy": "flow_control", "ack_wait": 0, "max_ack_pending": 2}, 3, 1, func(_ *testing.T, n *node) {
		pass(time.Minute) // there is no ack wait
		n.wantPushed(2)
		n.Hub.Client.Inject(Msg{
			Subject: n.lastStatus(jsapi.StatusFlowControl).Reply,
			Header:  []byte(header(jsapi.HdrLastConsumer, "2", jsapi.HdrLastStream, "2")),
		})
		wait()
		n.wantPushed(3)
	})
}

func TestPushRedeliversUpToMaxDeliver(t *testing.T) {
	t.Parallel()
	for _, most := range []int{1, 3} {
		pushWorld(t, m{"max_deliver": most}, 2, 1, func(_ *testing.T, n *node) {
			n.wantPushed(2)
			n.Ack(n.Deliveries(pushTo)[0].Reply, "+ACK")
			pass(10 * time.Minute)
			n.wantPushed(1 + most)
		})
	}
}

func TestRateLimitSpacesDeliveries(t *testing.T) {
	t.Parallel()
	pushWorld(t, m{"rate_limit_bps": 8 * 10_000}, 10, 10_000, func(_ *testing.T, n *node) {
		n.wantPushed(1)
		pass(4500 * time.Millisecond)
		n.wantPushed(5)
		pass(5 * time.Second)
		n.wantPushed(10)
	})
}

func TestReplayKeepsTheOriginalPace(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		for _, gap := range []time.Duration{time.Second, 3 * time.Second, time.Hour} {
			n.Publish("s.a", "", "x")
			pass(gap)
		}
		n.CreateConsumer("C", m{"replay_policy": "original"})
		inbox := n.Pull("C", "10")
		pass(5 * time.Second)
		n.Publish("s.a", "", "live")
		got := n.Deliveries(inbox)
		if len(got) != 4 || got[1].At.Sub(got[0].At) != time.Second || got[2].At.Sub(got[1].At) != 3*time.Second {
			t.Fatalf("want gaps of 1 s and 3 s, then the live message at once: %+v", got)
		}
	})
}

func TestNewLeaderPushesWithoutARequest(t *testing.T) {
	t.Parallel()
	pushWorld(t, m{"inactive_threshold": time.Second}, 1, 1, func(_ *testing.T, n *node) {
		n.EndTerm()
		n.Lead()
		pass(31 * time.Second)
		n.wantPushed(2)
	})
}

func TestOrderedConsumerRestartsWithASequenceThatNoClientExpects(t *testing.T) {
	t.Parallel()
	for _, before := range []int{0, 2} {
		settings := m{"ack_policy": "none", "mem_storage": true, "flow_control": true, "idle_heartbeat": 5 * time.Second}
		pushWorld(t, settings, before, 1, func(t *testing.T, n *node) {
			n.EndTerm()
			n.Lead()
			pass(200 * time.Millisecond)
			n.Publish("s.a", "", "x")
			next, _ := jsapi.ParseAckReply(n.Deliveries(pushTo)[before].Reply)
			wrongFirst := before == 0 && next.ConsumerSeq != 1
			notSkipped := before > 0 && next.ConsumerSeq < 1<<32
			if next.StreamSeq != 1 || wrongFirst || notSkipped {
				t.Errorf("after %d deliveries the new leader began with %+v", before, next)
			}
		})
	}
}

func TestStreamCannotCaptureItsOwnDeliveries(t *testing.T) {
	t.Parallel()
	pushWorld(t, m{}, 0, 1, func(_ *testing.T, n *node) {
		inbox := n.Send(jsapi.DefaultPrefix+".STREAM.UPDATE.S", "", `{"name":"S","subjects":["s.>","deliver.*"]}`)
		n.WantError(inbox, jsapi.CodeConsumerDeliverCycle, "consumer C")
	})
}

func TestPushConsumerFollowsItsSubscriber(t *testing.T) {
	t.Parallel()
	pushWorld(t, m{}, 0, 0, func(t *testing.T, n *node) {
		for delivered, subscribed := range []bool{false, true} {
			n.Hub.Leaf.SetSubscribed(pushTo, subscribed)
			wait()
			if !subscribed {
				n.Publish("s.a", "", "x")
			}
			pass(10 * time.Millisecond)
			if bound := n.ConsumerInfo("C").PushBound; bound != subscribed {
				t.Fatalf("push_bound is %t, want %t", bound, subscribed)
			}
			n.wantPushed(delivered)
		}
	})
}
