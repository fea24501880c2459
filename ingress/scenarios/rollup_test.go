package scenarios_test

import (
	"fmt"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestARollupOfAWildcardSubjectRemovesItsMatches(t *testing.T) {
	t.Parallel()
	for _, matches := range []int{3, 1100} { // one step, and more
		inWorld(t, Config{}, func(_ *testing.T, n *node) {
			n.CreateStream(m{"allow_rollup_hdrs": true})
			n.Publish("s.other", "", "")
			for i := range matches {
				n.Hub.Client.Inject(Msg{Subject: fmt.Sprint("s.r.", i)})
			}
			wait()
			n.Term.Hold()
			inbox := n.Publish("s.r.*", header(jsapi.HdrRollup, "sub"), "")
			n.Term.Reject(record.ErrRefused) // it is planned again
			n.Term.Release()
			n.WantAck(inbox, fmt.Sprintf(`{"stream":"S","seq":%d}`, matches+2))
			n.WantStored(1, uint64(matches+2))
		})
	}
}

func TestAWildcardRollupIsRejectedWhileTooManyPurgesRun(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_rollup_hdrs": true})
		n.Term.Hold()
		var last string
		for range plan.SweepPurges + 1 {
			last = n.Publish("s.*", header(jsapi.HdrRollup, "sub"), "")
		}
		n.Term.Release()
		n.WantError(last, jsapi.CodeStreamTooManyRequests, "")
		if state := n.StreamState(); state.Msgs != 1 {
			t.Errorf("%d messages are left, want 1", state.Msgs)
		}
	})
}

func TestAScheduleOnAWildcardSubjectRemovesNoJobs(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		n.Publish("s.a", "", "")
		n.Publish("s.*", scheduled("@daily"), "")
		n.WantStored(1, 2)
	})
}
