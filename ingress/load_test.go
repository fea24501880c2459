package ingress

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

const manyConsumers = 100

// failOverWithManyConsumers leaves S unloaded under a new leader. It returns the ack subject of a delivered message.
func (n *node) failOverWithManyConsumers() string {
	n.stream(nil)
	n.otherStream()
	for i := range manyConsumers {
		n.consumer(fmt.Sprint("C", i), m{"description": "slow to read"})
	}
	n.publish("s.a", "", "x")
	delivery := n.deliveries(n.pull("C0", pullMany(1)))[0]
	n.endTerm()
	n.lead()
	return delivery.reply
}

func TestALongLoadDelaysOnlyItsOwnStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		ack := n.send(n.failOverWithManyConsumers(), "", "+ACK")
		first, second := n.publish("s.a", "", "x"), n.publish("s.a", "", "x")
		pull, info := n.pull("C1", `{"batch":3}`), n.send("$JS.API.STREAM.INFO.S", "", "")
		n.wantAck(n.publish("t", "", "x"), `{"stream":"T","seq":1}`)
		n.silent(first, "its stream is loading")
		pass(time.Second)
		n.answer(ack)
		n.wantAck(first, `{"stream":"S","seq":2}`)
		n.wantAck(second, `{"stream":"S","seq":3}`)
		wantSeqs(t, n, pull, 1, 2, 3)
		if got := n.answer(info).body; !strings.Contains(got, fmt.Sprintf(`"consumer_count":%d`, manyConsumers)) {
			t.Errorf("info: %s", got)
		}
		if got := n.consumerInfo("C0"); got.NumAckPending != 0 || got.NumPending != 2 {
			t.Errorf("C0 has %d unacked and %d pending, want 0 and 2", got.NumAckPending, got.NumPending)
		}
	})
}

func TestRequestsThatWaitForALoadAreAnsweredWhenTheTermEnds(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.failOverWithManyConsumers()
		publish, pull := n.publish("s.a", "", "x"), n.pull("C1", `{"batch":3}`)
		info := n.send("$JS.API.CONSUMER.INFO.S.C1", "", "")
		n.endTerm()
		n.lead()
		pass(10 * time.Second)
		n.wantError(publish, jsapi.CodeClusterNotAvail, "outcome unknown")
		if got := n.answer(pull).header; !strings.Contains(got, "Leadership Change") {
			t.Errorf("pull: %q", got)
		}
		if got := n.answer(info).body; !strings.Contains(got, `"num_pending":1`) {
			t.Errorf("info: %s", got)
		}
	})
}

func TestEnvelopesShrinkWithTheNumberOfConsumers(t *testing.T) {
	t.Parallel()
	envelopes := func(consumers int) (count int) {
		inWorld(t, Config{Plan: plan.Config{MaxMessages: 64}}, func(_ *testing.T, n *node) {
			n.stream(nil)
			for i := range consumers {
				n.consumer(fmt.Sprint("C", i), nil)
			}
			resume, before := n.stall(), n.w.group.applied()
			n.flood(256, 1)
			resume()
			count = n.w.group.applied() - before
		})
		return count
	}
	if few, many := envelopes(1), envelopes(manyConsumers); few != 4 || many != 16 {
		t.Errorf("256 messages took %d envelopes with one consumer and %d with many, want 4 and 16", few, many)
	}
}

// readSlowly takes a second of virtual time for the last of the consumers that failOverWithManyConsumers creates.
func readSlowly(row int, description []byte) {
	if row == manyConsumers && strings.Contains(string(description), "slow to read") {
		<-time.After(time.Second)
	}
}
