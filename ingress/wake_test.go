package ingress

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (w *world) inboxRows() (n int) {
	w.meta.Scan("inbox/", func(record.MetaRow) bool {
		n++
		return true
	})
	return n
}

func (n *node) unsubscribe(inbox string) {
	n.hub.link.mu.Lock()
	defer n.hub.link.mu.Unlock()
	if n.hub.link.gone == nil {
		n.hub.link.gone = make(map[string]bool)
	}
	n.hub.link.gone[inbox] = true
}

func TestNewLeaderWakesIdleAndBusyWorkers(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.stream(nil)
		n1.consumer("C", nil)
		n1.fill(11)
		busy := n1.pull("C", consumePull) // served in full: no request of it waits
		served := n1.pull("C", `{"batch":1,"expires":5000000000}`)
		idle, reconnected := n1.pull("C", consumePull), n1.pull("C", consumePull)
		fetch := n1.pull("C", `{"batch":3,"expires":5000000000}`)
		pass(recordAfter + inboxes.WriteEvery + time.Millisecond)
		n2 := n1.w.node("n2", Config{})
		n1.die()
		pass(2 * time.Second)
		n2.succeed(n1)
		n2.hub.conn.inject(Msg{Subject: nextSubject, Reply: reconnected, Data: []byte(consumePull)})
		n2.hub.conn.inject(Msg{Subject: nextSubject, Reply: busy, Data: []byte(`{"batch":5,"expires":30000000000,"idle_heartbeat":15000000000}`)})
		pass(2 * claimWait)
		for range 2 { // and no second time
			n2.wantStatuses(idle, leadershipChange("10"), "408 Request Timeout")
			n2.wantStatuses(busy, leadershipChange("10"), "408 Request Timeout")
			n2.wantStatuses(fetch, leadershipChange("3"))
			n2.wantStatuses(served)
			n2.wantStatuses(reconnected)
			pass(10 * time.Second)
		}
	})
}

func TestInboxRowsExpire(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.consumer("C", nil)
		wantRows := func(want int, why string) {
			t.Helper()
			if got := n.w.inboxRows(); got != want {
				t.Fatalf("%d rows, want %d: %s", got, want, why)
			}
		}
		for range 100 {
			n.unsubscribe(n.pull("C", consumePull))
		}
		pass(time.Second)
		wantRows(0, "short fetches are not recorded")
		leaving := n.pull("C", consumePull)
		n.pull("C", consumePull)
		n.pull("C", `{"batch":1,"expires":20000000000}`)
		pass(time.Second)
		wantRows(3, "three workers wait")
		n.unsubscribe(leaving)
		pass(2 * inboxes.SweepEvery)
		wantRows(2, "one worker has left")
		pass(20 * time.Second)
		wantRows(1, "the fetch has expired")
		pass(keepInbox)
		wantRows(0, "the last worker never pulled again")
	})
}

// Acks sent while there is no leader are lost. Their messages must not block a default consumer for the ack wait.
func TestLostAcksDoNotFillTheDefaultWindow(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ window, want int }{
		"default": {jsapi.DefaultMaxAckPending, 10}, "a lower limit is strict": {20, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := Config{Voters: func(uint32) int { return 3 }}
			inWorld(t, cfg, func(t *testing.T, n1 *node) {
				n1.stream(nil)
				n1.consumer("C", m{"max_ack_pending": tc.window})
				n1.fill(tc.window + 20)
				n1.pull("C", `{"batch":1000,"expires":1000000}`)
				pass(time.Second)
				n2 := n1.w.node("n2", cfg)
				n1.die()
				n2.succeed(n1)
				worker := n2.pull("C", consumePull)
				pass(time.Second)
				if got := len(n2.deliveries(worker)); got != tc.want {
					t.Fatalf("%d deliveries after the crash, want %d", got, tc.want)
				}
				pass(time.Minute)
				later := n2.pull("C", `{"batch":2000,"expires":1000000}`)
				pass(time.Second)
				if got := len(n2.deliveries(later)); got != tc.window+tc.want {
					t.Fatalf("%d deliveries after the ack wait, want the %d unacknowledged only", got, tc.window+tc.want)
				}
			})
		})
	}
}
