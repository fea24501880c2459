package ingress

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
			n.stream(m{"allow_rollup_hdrs": true})
			n.publish("s.other", "", "")
			for i := range matches {
				n.hub.conn.inject(Msg{Subject: fmt.Sprint("s.r.", i)})
			}
			wait()
			n.term.hold()
			inbox := n.publish("s.r.*", header(jsapi.HdrRollup, "sub"), "")
			n.term.refuse(record.ErrRefused) // it is planned again
			n.term.release()
			n.wantAck(inbox, fmt.Sprintf(`{"stream":"S","seq":%d}`, matches+2))
			n.wantStored(1, uint64(matches+2))
		})
	}
}

func TestAWildcardRollupIsRejectedWhileTooManyPurgesRun(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.stream(m{"allow_rollup_hdrs": true})
		n.term.hold()
		var last string
		for range plan.SweepPurges + 1 {
			last = n.publish("s.*", header(jsapi.HdrRollup, "sub"), "")
		}
		n.term.release()
		n.wantError(last, jsapi.CodeStreamTooManyRequests, "")
		if state := n.state(); state.Msgs != 1 {
			t.Errorf("%d messages are left, want 1", state.Msgs)
		}
	})
}

func TestAScheduleOnAWildcardSubjectRemovesNoJobs(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.recurringQueue(-1, m{})
		n.publish("s.a", "", "")
		n.publish("s.*", scheduled("@daily"), "")
		n.wantStored(1, 2)
	})
}
