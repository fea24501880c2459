package scenarios_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func wantInFlight(t *testing.T, n *node, want int) {
	t.Helper()
	if got := n.Term.Pending(); got != want {
		t.Fatalf("%d envelopes are in flight, want %d", got, want)
	}
}

func TestOnlyFullEnvelopesArePipelined(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{MaxMessages: 3}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		var inboxes []string
		for _, want := range []int{1, 1, 1, 2, 2, 2, 3, 3} {
			inboxes = append(inboxes, n.Publish("s.a", "", "x"))
			wantInFlight(t, n, want)
		}
		for _, want := range []int{2, 1, 1, 0} {
			n.Term.Commit()
			wantInFlight(t, n, want)
		}
		for i, inbox := range inboxes {
			n.WantAck(inbox, fmt.Sprintf(`{"stream":"S","seq":%d}`, i+1))
		}
	})
}

func TestWeakAckLevelsDoNotWaitForFollowers(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		n.Publish("s.a", "", "x")
		leader := n.Publish("s.a", withAck("leader"), "y")
		wantInFlight(t, n, 1)
		n.Term.Durable(0)
		n.Term.Durable(1)
		wantLevel(t, n.Reply(leader), "leader", `{"stream":"S","seq":2}`)
		wantLevel(t, n.Reply(n.Publish("s.a", withAck("none"), "z")), "none", `{"stream":"S","seq":0}`)
		n.Term.Release()
	})
}

func TestPromptCallersShareACommit(t *testing.T) {
	t.Parallel()
	const commit = 3 * time.Millisecond
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		n.Publish("s.a", "", "first caller")
		n.Publish("s.a", "", "second caller")
		// The callers take turns, until the leader waits for the one that it has just replied to.
		for commits := 0; n.Term.Pending() > 0; commits++ {
			if commits == 20 {
				t.Fatal("the leader does not wait for a prompt caller")
			}
			if commits > 0 {
				n.Publish("s.a", "", "again")
			}
			pass(commit)
			n.Term.Commit()
		}
		stored := n.StreamState().Msgs
		n.Publish("s.a", "", "again")
		pass(commit)
		n.Term.Commit()
		n.WantMessages(stored+2, "after one commit")

		last := n.Publish("s.a", "", "the other caller has gone")
		wantInFlight(t, n, 0)
		pass(commit)
		wantInFlight(t, n, 1)
		n.Term.Release()
		n.Reply(last)
	})
}
