package scenarios_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// nats server consumer-check calls any difference between a follower and its leader a fault.
func TestReplicaReportMatchesTheLeaders(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		compare := func(when string) {
			pass(time.Second)
			want := n.report(ReportQuery{}).Streams
			want[0].Consumers = want[0].Consumers[:3] // the last one's position is not replicated
			for i := range want[0].Consumers {
				c := &want[0].Consumers[i]
				c.NumPending, c.NumWaiting, c.Due, c.Delayed = 0, 0, 0, 0
			}
			got, err := n.Server.Replicas().StreamsWithConsumers(t.Context(), 1, ReportQuery{})
			if diff := cmp.Diff(want, got); err != nil || diff != "" {
				t.Errorf("%s: %v (-leader +replica):\n%s", when, err, diff)
			}
			if used := n.Server.Replicas().Usage(); used.Store != want[0].State.Bytes {
				t.Errorf("%s: usage %+v, want %d bytes", when, used, want[0].State.Bytes)
			}
		}
		n.CreateStream(nil)
		n.CreateConsumer("all", nil)
		n.CreateConsumer("filtered", m{"filter_subject": "s.1"})
		n.CreateConsumer("unacked", m{"ack_policy": "none"})
		n.CreateConsumer("volatile", m{"ack_policy": "none", "mem_storage": true})
		compare("empty")
		for i := range 9 {
			n.Reply(n.Publish(fmt.Sprintf("s.%d", i%3), "", "x"))
		}
		got := n.Deliveries(n.Pull("all", `{"batch":4}`))
		n.Ack(got[0].Reply, "+ACK")
		n.Ack(got[2].Reply, "-NAK")
		for _, d := range n.Deliveries(n.Pull("filtered", `{"batch":10}`)) {
			n.Ack(d.Reply, "+ACK")
		}
		n.Pull("unacked", `{"batch":2}`)
		n.Reply(n.Publish("s.0", "", "x"))
		compare("after deliveries")
		must[jsapi.Response](n, "STREAM.PURGE.S", m{"seq": 7})
		compare("after a purge")
		n.FailOver()
		compare("after a leader change")
	})
}
