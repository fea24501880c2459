package ingress

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const resetC = jsapi.DefaultPrefix + ".CONSUMER.RESET.S.C"

func TestResetSurvivesRebuildAndFailover(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.consumer("C", nil)
		n.fill(4)
		got := wantSeqs(t, n, n.pull("C", pullMany(4)), 1, 2, 3, 4)
		n.ack(got[0].reply, "+ACK")
		n.ack(got[2].reply, "+ACK")
		n.term.hold()
		reset := n.send(resetC, "", "")
		acked := n.send(got[3].reply, "", "+ACK")
		n.term.refuse(record.ErrRefused)
		n.silent(reset, "it is not applied")
		n.term.release()
		n.answer(reset)
		n.answer(acked)
		n.failOver()
		if in := n.consumerInfo("C"); in.NumAckPending != 0 || in.NumPending != 3 || in.Delivered.Consumer != 0 {
			t.Fatalf("after the reset: %+v", in)
		}
		wantSeqs(t, n, n.pull("C", pullMany(4)), 2, 3, 4)
	})
}

func TestAckFromBeforeResetSkipsNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.consumer("C", m{"ack_policy": "all"})
		n.fill(3)
		got := wantSeqs(t, n, n.pull("C", pullMany(3)), 1, 2, 3)
		must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", m{"seq": 1})
		n.ack(got[2].reply, "+ACK")
		wantSeqs(t, n, n.pull("C", pullMany(3)), 1, 2, 3)
	})
}

func TestResetOnWorkQueueKeepsSkippedMessages(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(m{"retention": "workqueue"})
		n.consumer("C", nil)
		n.fill(3)
		must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", m{"seq": 3})
		pull := n.pull("C", pullMany(5))
		n.ack(wantSeqs(t, n, pull, 3)[0].reply, "+ACK")
		must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", m{"seq": 1})
		wantSeqs(t, n, pull, 3, 1, 2)
	})
}

func TestResetRestartsPushConsumer(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.fill(2)
		n.consumer("C", m{"deliver_subject": "out"})
		pass(10 * time.Millisecond) // the reply to the create has a head start
		wantSeqs(t, n, "out", 1, 2)
		must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", m{"seq": 2})
		wantSeqs(t, n, "out", 1, 2, 2)
	})
}

func TestResetRespectsDeliverPolicy(t *testing.T) {
	t.Parallel()
	for text, settings := range map[string]m{
		"not allowed":      {"deliver_policy": "new"},
		"below start seq":  {"deliver_policy": "by_start_sequence", "opt_start_seq": 2},
		"below start time": {"deliver_policy": "by_start_time", "opt_start_time": "2100-01-01T00:00:00Z"},
	} {
		inWorld(t, Config{}, func(_ *testing.T, n *node) {
			n.stream(nil)
			n.fill(2)
			n.wantError(n.send(resetC, "", ""), jsapi.CodeConsumerNotFound, "")
			n.consumer("C", settings)
			n.wantError(n.send(resetC, "", `{"seq":1}`), jsapi.CodeConsumerInvalidReset, text)
			must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", nil)
		})
	}
}
