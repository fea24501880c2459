package scenarios_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// fast sends a message of the fast batch "b", and returns its reply subject. control is <flow>.<gap>.<seq>.<action>.
func (n *node) fast(control, body string, kv ...string) string {
	m := Msg{Subject: "s.a", Reply: n.NewInbox() + ".b." + control + ".$FI", Data: []byte(body)}
	if len(kv) > 0 {
		m.Header = []byte(header(kv...))
	}
	n.Hub.Client.Inject(m)
	wait()
	return m.Reply
}

func (n *node) wantReplies(inbox string, want ...string) {
	n.T.Helper()
	var got []string
	for _, s := range n.Hub.Leaf.To(inbox) {
		got = append(got, s.Body)
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("replied %q to %s, want %q", got, inbox, want)
	}
}

func TestAFastBatchAcknowledgesOnlyCommittedMessages(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_batched": true})
		n.Term.Hold()
		n.wantReplies(n.fast("2.ok.1.0", ""), `{"type":"ack","seq":0,"msgs":2}`)
		second, ping, afterGap, end := n.fast("2.ok.2.1", ""), n.fast("2.ok.2.4", ""), n.fast("2.ok.5.1", ""), n.fast("2.ok.6.3", "")
		for _, inbox := range []string{second, ping, afterGap, end} {
			n.WantNoReply(inbox, "nothing is committed")
		}
		n.Term.Release()
		n.wantReplies(second, `{"type":"ack","seq":2,"msgs":2}`)
		n.wantReplies(ping, `{"type":"ack","seq":2,"msgs":2}`)
		n.wantReplies(afterGap, `{"type":"gap","last_seq":3,"seq":5}`, `{"type":"ack","seq":4,"msgs":2}`)
		n.wantReplies(end, batchAck(3, 5))
		n.wantBudgetFree()
	})
}

func TestAFailingFastBatchStoresNothingAfterItsError(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_batched": true})
		var bad, late string
		n.Replan(func() {
			n.fast("9.fail.1.0", "")
			bad, late = n.fast("9.fail.2.1", "", jsapi.HdrExpectedStream, "T"), n.fast("9.fail.3.2", "")
		})
		err := jsapi.AppendBatchError(nil, 2, jsapi.NewError(jsapi.CodeStreamNotMatch))
		n.wantReplies(bad, string(err), batchAck(1, 1))
		n.wantReplies(late)
		n.WantMessages(1, "after the error")
		n.wantBudgetFree()
	})
}

func TestAFastBatchEndsWithItsLeaderOrATimeout(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{Budget: 1 << 20}}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_batched": true})
		n.wantReplies(n.fast("100.fail.1.0", strings.Repeat("x", 100_000)), `{"type":"ack","seq":0,"msgs":1}`,
			`{"type":"ack","seq":1,"msgs":1}`)
		n.Term.Hold()
		inFlight := n.fast("100.fail.2.1", "")
		n.FailOver()
		n.WantError(inFlight, jsapi.CodeClusterNotAvail, "acknowledged up to message 1")
		n.WantError(n.fast("100.fail.3.1", ""), jsapi.CodeBatchPublishUnknownBatchID, "")
		n.fast("100.fail.1.0", "")
		pass(11 * time.Second)
		n.WantError(n.fast("100.fail.2.1", ""), jsapi.CodeBatchPublishUnknownBatchID, "")
		n.wantBudgetFree()
	})
}
