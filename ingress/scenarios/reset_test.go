package scenarios_test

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
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		n.fill(4)
		got := wantSeqs(t, n, n.Pull("C", pullMany(4)), 1, 2, 3, 4)
		n.Ack(got[0].Reply, "+ACK")
		n.Ack(got[2].Reply, "+ACK")
		n.Term.Hold()
		reset := n.Send(resetC, "", "")
		acked := n.Send(got[3].Reply, "", "+ACK")
		n.Term.Reject(record.ErrRefused)
		n.WantNoReply(reset, "it is not applied")
		n.Term.Release()
		n.Reply(reset)
		n.Reply(acked)
		n.FailOver()
		if in := n.ConsumerInfo("C"); in.NumAckPending != 0 || in.NumPending != 3 || in.Delivered.Consumer != 0 {
			t.Fatalf("after the reset: %+v", in)
		}
		wantSeqs(t, n, n.Pull("C", pullMany(4)), 2, 3, 4)
	})
}

func TestAckFromBeforeResetSkipsNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", m{"ack_policy": "all"})
		n.fill(3)
		got := wantSeqs(t, n, n.Pull("C", pullMany(3)), 1, 2, 3)
		must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", m{"seq": 1})
		n.Ack(got[2].Reply, "+ACK")
		wantSeqs(t, n, n.Pull("C", pullMany(3)), 1, 2, 3)
	})
}

func TestResetOnWorkQueueKeepsSkippedMessages(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"retention": "workqueue"})
		n.CreateConsumer("C", nil)
		n.fill(3)
		must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", m{"seq": 3})
		pull := n.Pull("C", pullMany(5))
		n.Ack(wantSeqs(t, n, pull, 3)[0].Reply, "+ACK")
		must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", m{"seq": 1})
		wantSeqs(t, n, pull, 3, 1, 2)
	})
}

func TestResetRestartsPushConsumer(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.fill(2)
		n.CreateConsumer("C", m{"deliver_subject": "out"})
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
			n.CreateStream(nil)
			n.fill(2)
			n.WantError(n.Send(resetC, "", ""), jsapi.CodeConsumerNotFound, "")
			n.CreateConsumer("C", settings)
			n.WantError(n.Send(resetC, "", `{"seq":1}`), jsapi.CodeConsumerInvalidReset, text)
			must[jsapi.ResetResponse](n, "CONSUMER.RESET.S.C", nil)
		})
	}
}
