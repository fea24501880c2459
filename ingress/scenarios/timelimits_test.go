package scenarios_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAckFloorPassesExhaustedMessagesThatAreRemoved(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name   string
		remove func(*node)
		floor  uint64
	}{
		{"max_age", func(*node) { pass(2 * time.Minute) }, 5},
		{"max_age under the next leader", func(n *node) { n.EndTerm(); n.Lead(); pass(2 * time.Minute) }, 5},
		{"purge", func(n *node) { n.Send("$JS.API.STREAM.PURGE.S", "", "") }, 5},
		{"deletes with a gap", func(n *node) {
			for _, seq := range []int{2, 4, 1} {
				n.Send("$JS.API.STREAM.MSG.DELETE.S", "", fmt.Sprintf(`{"seq":%d}`, seq))
			}
		}, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(m{"max_age": time.Minute})
				n.CreateConsumer("C", m{"max_deliver": 1, "ack_wait": time.Second})
				for range 5 {
					n.Publish("s.a", "", "x")
				}
				wantSeqs(t, n, n.Pull("C", pullMany(5)), 1, 2, 3, 4, 5)
				pass(2 * time.Second)
				if info := n.ConsumerInfo("C"); info.NumAckPending != 0 || info.AckFloor.Stream != 0 {
					t.Fatalf("%d pending and floor %d, want exhausted messages to hold it at 0", info.NumAckPending, info.AckFloor.Stream)
				}
				tc.remove(n)
				for range 2 {
					if got := n.ConsumerInfo("C").AckFloor; got.Stream != tc.floor || (tc.floor == 5 && got.Consumer != 5) {
						t.Errorf("floor %+v, want %d", got, tc.floor)
					}
					n.EndTerm()
					n.Lead()
				}
			})
		})
	}
}

func TestAnUpdatedDuplicateWindowTakesEffectAtOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"duplicate_window": time.Hour})
		window := func(d time.Duration) {
			must[jsapi.StreamUpdateResponse](n, "STREAM.UPDATE.S", m{"name": "S", "subjects": []string{"s.>"}, "duplicate_window": d})
		}
		publish := func(id string) string { return n.Publish("s.a", header("Nats-Msg-Id", id), "x") }
		publish("a")
		publish("z")
		window(time.Second)
		pass(3 * time.Second)
		if _, ids, _, _, _, _ := n.Group.Rows(t); ids != 0 {
			t.Errorf("%d ids are stored after their window", ids)
		}
		window(time.Hour)
		window(2 * time.Hour)
		n.EndTerm()
		n.Lead()
		n.WantAck(publish("z"), `{"stream":"S","seq":3}`)
		n.WantAck(publish("a"), `{"stream":"S","seq":4}`)
		pass(time.Minute)
		window(3 * time.Hour)
		n.WantAck(publish("z"), `{"stream":"S","seq":3,"duplicate": true}`)
	})
}

func TestOtherUpdatedTimeLimitsTakeEffectAtOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": time.Hour})
		n.CreateConsumer("C", m{"ack_wait": time.Hour})
		n.CreateConsumer("IDLE", m{"inactive_threshold": time.Hour})
		n.Publish("s.a", "", "x")
		wantSeqs(t, n, n.Pull("C", pullMany(1)), 1)
		n.CreateConsumer("C", m{"ack_wait": time.Second})
		n.CreateConsumer("IDLE", m{"inactive_threshold": time.Second})
		pass(3 * time.Second)
		wantSeqs(t, n, n.Pull("C", pullMany(1)), 1)
		must[jsapi.StreamUpdateResponse](n, "STREAM.UPDATE.S", m{"name": "S", "subjects": []string{"s.>"}, "max_age": time.Second})
		if st := n.StreamState(); st.Msgs != 0 || st.Consumers != 1 {
			t.Errorf("%d messages and %d consumers are left, want 0 and 1", st.Msgs, st.Consumers)
		}
	})
}
