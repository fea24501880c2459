package scenarios_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestPublishIsAnsweredWhenItIsApplied(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.WantAck(n.Publish("s.a", "", "one"), `{"stream":"S","seq":1}`)
		n.Term.Hold()
		two := n.Publish("s.a", "", "two")
		n.WantNoReply(two, "nothing is committed")
		n.Term.Durable(0)
		n.WantNoReply(two, "a quorum ack does not follow from the leader's fsync")
		n.Term.Commit()
		n.WantAck(two, `{"stream":"S","seq":2}`)
		if st := n.StreamState(); st.Msgs != 2 || st.LastSeq != 2 {
			t.Fatalf("state %+v", st)
		}
	})
}

// TestPublishOutcomes ends the envelope of a publish in every way there is.
func TestPublishOutcomes(t *testing.T) {
	t.Parallel()
	refused := fmt.Errorf("transfer: %w", record.ErrRefused)
	for name, tc := range map[string]struct {
		end  func(n *node)
		want string // PubAck
		text string // or text of 10008
		msgs uint64 // stored in the end
	}{
		"applied":               {func(n *node) { n.Term.Release() }, `{"stream":"S","seq":1}`, "", 1},
		"refused, then applied": {func(n *node) { n.Term.Reject(refused); n.Term.Release() }, `{"stream":"S","seq":1}`, "", 1},
		"stale, then applied": {
			func(n *node) { n.Term.Reject(record.ErrStalePlan); n.Term.Release() }, `{"stream":"S","seq":1}`, "", 1,
		},
		"outcome unknown and stored":     {func(n *node) { n.Term.Lose(); n.EndTerm() }, "", publish.TextUnknown, 1},
		"outcome unknown and not stored": {func(n *node) { n.Term.Reject(record.ErrUnknownOutcome) }, "", publish.TextUnknown, 0},
		"not the leader any more": {
			func(n *node) { n.Term.Reject(record.ErrNotLeader); n.EndTerm() }, "", publish.TextNotStored, 0,
		},
		"in flight at the end of the term": {func(n *node) { n.EndTerm() }, "", publish.TextUnknown, 0},
		"failing barrier": {
			func(n *node) {
				n.Term.Set(func() { n.Term.BarrierResults = []error{record.ErrNotLeader} })
				n.Term.Reject(refused)
				n.EndTerm()
			}, "", publish.TextNotStored, 0,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				n.Term.Hold()
				inbox := n.Publish("s.a", "", "x")
				n.WantNoReply(inbox, "it has no outcome yet")
				tc.end(n)
				wait()
				if tc.want != "" {
					n.WantAck(inbox, tc.want)
				} else {
					n.WantError(inbox, jsapi.CodeClusterNotAvail, tc.text)
				}
				pass(time.Minute) // nothing comes late
				n.Reply(inbox)
				n.EndTerm()
				n.Lead()
				if st := n.StreamState(); st.Msgs != tc.msgs {
					t.Fatalf("%d messages stored, want %d", st.Msgs, tc.msgs)
				}
			})
		})
	}
}
