package scenarios_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
)

// TestNotSentIsNotDelivered: a message of max_deliver 1 whose delivery was recorded and
// could not be sent is sent once that is possible again, and once only.
func TestNotSentIsNotDelivered(t *testing.T) {
	t.Parallel()
	lease := func(valid bool) func(*node) {
		return func(n *node) { n.Term.Set(func() { n.Term.Lease = valid }) }
	}
	refuse := func(err error) func(*node) { return func(n *node) { n.Hub.Leaf.FailDeliveries(err) } }
	for _, c := range []struct {
		name       string
		bad, again func(*node)
	}{
		{"no lease", lease(false), lease(true)},
		{"link down", refuse(fmt.Errorf("sending: %w", link.ErrDown)), refuse(nil)},
		{"link full", refuse(link.ErrOverflow), refuse(nil)},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				n.CreateConsumer("C", m{"max_deliver": 1, "ack_wait": time.Minute})
				n.Term.Hold()
				in := n.Pull("C", `{"batch":10,"expires":300000000000}`)
				n.Publish("s.a", "", "x")
				n.Publish("s.a", "", "y")
				n.Term.Commit() // the messages
				c.bad(n)
				n.Term.Release() // the deliveries
				pass(time.Second)
				wantSeqs(t, n, in)
				c.again(n)
				pass(time.Second)
				got := wantSeqs(t, n, in, 1, 2)
				n.Ack(got[0].Reply, "+ACK")
				pass(2 * time.Minute) // the other one is given up
				wantSeqs(t, n, in, 1, 2)
				ci := n.ConsumerInfo("C")
				if ci.NumAckPending != 0 || ci.NumPending != 0 || ci.NumRedelivered != 0 {
					t.Errorf("%d unacked, %d pending, %d redelivered, want none",
						ci.NumAckPending, ci.NumPending, ci.NumRedelivered)
				}
			})
		})
	}
}

// TestGivenUpOnlyAfterItWasSent: what could not be sent does not count against max_deliver, and a
// work queue keeps a message that nobody ever got.
func TestGivenUpOnlyAfterItWasSent(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"retention": "workqueue"})
		n.CreateConsumer("C", m{"max_deliver": 3, "ack_wait": time.Second})
		in := n.Pull("C", `{"batch":10,"expires":300000000000}`)
		n.Publish("s.a", "", "x")
		n.Hub.Leaf.FailDeliveries(link.ErrOverflow)
		pass(time.Minute) // it was sent once, and not the second time
		if ci := n.ConsumerInfo("C"); ci.NumRedelivered != 0 || ci.NumAckPending != 1 {
			t.Errorf("%d redelivered and %d unacked while it was sent once, want 0 and 1", ci.NumRedelivered, ci.NumAckPending)
		}
		n.Hub.Leaf.FailDeliveries(nil)
		pass(time.Minute)
		wantSeqs(t, n, in, 1, 1, 1)
		if ci := n.ConsumerInfo("C"); ci.NumAckPending != 0 {
			t.Errorf("%d unacked, want none: it is given up", ci.NumAckPending)
		}
	})
}

// TestUnsentMessageIsNotBooked: under every ack policy, a message that the link does not take stays undelivered and
// comes when it does. If the link never takes it, the pull is told why.
func TestUnsentMessageIsNotBooked(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]m{
		"none": {"ack_policy": "none"}, "all": {"ack_policy": "all"}, "explicit": {}, "once": {"max_deliver": 1},
	} {
		for _, err := range []error{link.ErrOverflow, link.ErrDown, link.ErrTooLarge} {
			t.Run(name+"/"+err.Error(), func(t *testing.T) {
				t.Parallel()
				inWorld(t, Config{}, func(t *testing.T, n *node) {
					n.CreateStream(nil)
					n.CreateConsumer("C", settings)
					n.Publish("s.a", "", "x")
					n.Hub.Leaf.FailDeliveries(err)
					in := n.Pull("C", `{"batch":10,"expires":1000000000}`)
					pass(2 * time.Second)
					want := "408"
					if errors.Is(err, link.ErrTooLarge) {
						want = "409 Message Cannot Be Delivered - sequence 1: " + err.Error()
					}
					if got := n.Hub.Leaf.To(in); len(got) == 0 || !strings.Contains(got[0].Header, want) {
						t.Errorf("the pull got %+v, want the status %s", got, want)
					}
					if ci := n.ConsumerInfo("C"); name != "once" && (ci.NumPending != 1 || ci.Delivered.Consumer != 0) {
						t.Errorf("%d pending and %d delivered, want 1 and 0", ci.NumPending, ci.Delivered.Consumer)
					}
					n.Hub.Leaf.FailDeliveries(nil)
					in = n.Pull("C", `{"batch":10,"expires":300000000000}`)
					pass(10 * time.Second)
					if tok, _ := jsapi.ParseAckReply(wantSeqs(t, n, in, 1)[0].Reply); tok.Delivered != 1 {
						t.Errorf("it came as delivery %d, want 1", tok.Delivered)
					}
				})
			})
		}
	}
}
