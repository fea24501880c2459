package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// pullGroup pulls from consumer C in group g, with further JSON fields.
func (n *node) pullGroup(batch int, fields string) string {
	return n.Pull("C", fmt.Sprintf(`{"batch":%d,"group":"g"%s}`, batch, fields))
}

func (n *node) groupConsumer(policy string) {
	n.T.Helper()
	n.CreateStream(nil)
	n.CreateConsumer("C", m{"priority_policy": policy, "priority_groups": []string{"g"}, "ack_wait": time.Hour})
}

func (n *node) wantPullStatus(inbox, status string) {
	n.T.Helper()
	if got := n.Hub.Leaf.To(inbox); len(got) == 0 || !strings.Contains(got[len(got)-1].Header, status) {
		n.T.Fatalf("got %+v, want the status %q", got, status)
	}
}

func TestOverflowServesOnlyAboveThreshold(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.groupConsumer("overflow")
		backlog, unacked := n.pullGroup(9, `,"min_pending":3`), n.pullGroup(9, `,"min_ack_pending":2`)
		n.fill(3)
		wantSeqs(t, n, backlog, 1)
		wantSeqs(t, n, unacked)
		wantSeqs(t, n, n.pullGroup(1, ""), 2)
		wantSeqs(t, n, unacked, 3)
		n.wantPullStatus(n.Pull("C", pullOne), jsapi.TextGroupMissing)
	})
}

func TestPrioritizedServesLowestNumberFirst(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.groupConsumer("prioritized")
		last, a, b := n.pullGroup(9, `,"priority":5`), n.pullGroup(2, `,"priority":1`), n.pullGroup(2, `,"priority":1`)
		n.fill(5)
		wantSeqs(t, n, a, 1, 3)
		wantSeqs(t, n, b, 2, 4)
		wantSeqs(t, n, last, 5)
	})
}

func TestPinMovesToStandbyWhenItEnds(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*node){
		"timeout": func(*node) { pass(jsapi.DefaultPinnedTTL) },
		"unpin":   func(n *node) { must[jsapi.Response](n, "CONSUMER.UNPIN.S.C", m{"group": "g"}) },
	} {
		inWorld(t, Config{}, func(t *testing.T, n *node) {
			n.groupConsumer("pinned_client")
			pinned, standby := n.pullGroup(9, ""), n.pullGroup(9, "")
			n.fill(2)
			id := n.ConsumerInfo("C").PriorityGroups[0].PinnedClientID
			if got := wantSeqs(t, n, pinned, 1, 2)[1].Header; id == "" || got != header(jsapi.HdrPinID, id) {
				t.Fatalf("%s: header %q, pin %q", name, got, id)
			}
			n.wantPullStatus(n.pullGroup(1, `,"id":"other"`), jsapi.StatusPinMismatch)
			end(n)
			n.fill(2)
			wantSeqs(t, n, standby, 3, 4)
			n.wantPullStatus(pinned, jsapi.StatusWrongPin)
		})
	}
}

func TestPinIsRenewedByPullsAndEndsWithLeader(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.groupConsumer("pinned_client")
		n.fill(4)
		n.pullGroup(1, "")
		id := fmt.Sprintf(`,"id":%q`, n.ConsumerInfo("C").PriorityGroups[0].PinnedClientID)
		for seq := range uint64(2) {
			pass(jsapi.DefaultPinnedTTL - time.Second)
			wantSeqs(t, n, n.pullGroup(1, id), seq+2)
		}
		n.FailOver()
		n.wantPullStatus(n.pullGroup(1, id), jsapi.StatusWrongPin)
		wantSeqs(t, n, n.pullGroup(1, ""), 4)
	})
}
