package scenarios_test

import (
	"testing"
	"time"
)

// TestRollupsInOneEnvelopeLeaveNothing: neither messages nor notes of those that left with the
// envelope that stored them.
func TestRollupsInOneEnvelopeLeaveNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"allow_rollup_hdrs": true})
		n.CreateConsumer("C", nil)
		rollup := Msg{Subject: "s.a", Header: []byte(header("Nats-Rollup", "sub")), Data: []byte("x")}
		goOn := n.Stall()
		for range 100 {
			n.Hub.Client.Inject(rollup)
		}
		goOn()
		pass(time.Second)
		if st := n.StreamState(); st.Msgs != 1 || st.LastSeq != 100 {
			t.Fatalf("%d messages up to %d, want the last of 100", st.Msgs, st.LastSeq)
		}
		defer n.Stall()()
		if st := streamsOf(n.Engine(), "byName")["S"]; st.Consumers().Hushed() != 0 {
			t.Errorf("%d notes are left", st.Consumers().Hushed())
		}
	})
}
