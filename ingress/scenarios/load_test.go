package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// failOverWithManyConsumers leaves S unloaded under a new leader. It returns the ack subject of a delivered message.
func (n *node) failOverWithManyConsumers() string {
	n.CreateStream(nil)
	n.otherStream()
	for i := range manyConsumers {
		n.CreateConsumer(fmt.Sprint("C", i), m{"description": "slow to read"})
	}
	n.Publish("s.a", "", "x")
	delivery := n.Deliveries(n.Pull("C0", pullMany(1)))[0]
	n.EndTerm()
	n.Lead()
	return delivery.Reply
}

func TestALongLoadDelaysOnlyItsOwnStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		ack := n.Send(n.failOverWithManyConsumers(), "", "+ACK")
		first, second := n.Publish("s.a", "", "x"), n.Publish("s.a", "", "x")
		pull, info := n.Pull("C1", `{"batch":3}`), n.Send("$JS.API.STREAM.INFO.S", "", "")
		n.WantAck(n.Publish("t", "", "x"), `{"stream":"T","seq":1}`)
		n.WantNoReply(first, "its stream is loading")
		pass(time.Second)
		n.Reply(ack)
		n.WantAck(first, `{"stream":"S","seq":2}`)
		n.WantAck(second, `{"stream":"S","seq":3}`)
		wantSeqs(t, n, pull, 1, 2, 3)
		if got := n.Reply(info).Body; !strings.Contains(got, fmt.Sprintf(`"consumer_count":%d`, manyConsumers)) {
			t.Errorf("info: %s", got)
		}
		if got := n.ConsumerInfo("C0"); got.NumAckPending != 0 || got.NumPending != 2 {
			t.Errorf("C0 has %d unacked and %d pending, want 0 and 2", got.NumAckPending, got.NumPending)
		}
	})
}

func TestRequestsThatWaitForALoadAreAnsweredWhenTheTermEnds(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.failOverWithManyConsumers()
		publish, pull := n.Publish("s.a", "", "x"), n.Pull("C1", `{"batch":3}`)
		info := n.Send("$JS.API.CONSUMER.INFO.S.C1", "", "")
		n.EndTerm()
		if got := n.Reply(pull).Header; !strings.Contains(got, "Leadership Change") {
			t.Errorf("pull: %q", got)
		}
		n.Lead()
		pass(10 * time.Second)
		n.WantError(publish, jsapi.CodeClusterNotAvail, "outcome unknown")
		if got := n.Reply(info).Body; !strings.Contains(got, `"num_pending":1`) {
			t.Errorf("info: %s", got)
		}
	})
}

func TestEnvelopesShrinkWithTheNumberOfConsumers(t *testing.T) {
	t.Parallel()
	envelopes := func(consumers int) (count int) {
		inWorld(t, Config{Plan: plan.Config{MaxMessages: 64}}, func(_ *testing.T, n *node) {
			n.CreateStream(nil)
			for i := range consumers {
				n.CreateConsumer(fmt.Sprint("C", i), nil)
			}
			resume, before := n.Stall(), n.Group.Applied()
			n.flood(256, 1)
			resume()
			count = n.Group.Applied() - before
		})
		return count
	}
	if few, many := envelopes(1), envelopes(manyConsumers); few != 4 || many != 16 {
		t.Errorf("256 messages took %d envelopes with one consumer and %d with many, want 4 and 16", few, many)
	}
}
