package scenarios_test

import (
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// TestFullNodeRefuses: a node without room refuses new messages with one error,
// answers what is stored already, and goes on with everything else.
func TestFullNodeRefuses(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	inWorld(t, Config{GroupFull: func(uint32) bool { return full.Load() }}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		id := "NATS/1.0\r\nNats-Msg-Id: a\r\n\r\n"
		n.WantAck(n.Publish("s.a", id, "x"), `{"stream":"S","seq":1}`)
		full.Store(true)
		n.WantError(n.Publish("s.a", "", "y"), jsapi.CodeInsufficientResources, "low on disk space")
		n.WantError(n.Publish("s.a", withAck("none"), "y"), jsapi.CodeInsufficientResources, "low on disk space")
		n.WantAck(n.Publish("s.a", id, "x"), `{"stream":"S","seq":1,"duplicate": true}`)
		n.CreateConsumer("C", m{"ack_policy": "explicit"})
		if got := n.Deliveries(n.Pull("C", `{"batch":1,"no_wait":true}`)); len(got) == 0 {
			t.Error("nothing is delivered")
		}
		if st := n.StreamState(); st.Msgs != 1 {
			t.Errorf("%d messages, want 1", st.Msgs)
		}
		full.Store(false)
		n.WantAck(n.Publish("s.a", "", "z"), `{"stream":"S","seq":2}`)
	})
}

// TestFullNodeKeepsWhatItAcked: a message that a leader ack was given for is planned
// again after a rebuild, although there is no room any more.
func TestFullNodeKeepsWhatItAcked(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	inWorld(t, Config{GroupFull: func(uint32) bool { return full.Load() }}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		a := n.Publish("s.a", withAck("leader"), "a")
		n.Term.Durable(0)
		wantLevel(t, n.Reply(a), "leader", `{"stream":"S","seq":1}`)
		full.Store(true)
		n.Term.Reject(record.ErrStalePlan)
		n.Term.Release()
		n.Reply(a)
		if st := n.StreamState(); st.Msgs != 1 {
			t.Errorf("%d messages, a leader-acked one is lost", st.Msgs)
		}
	})
}
