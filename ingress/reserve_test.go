package ingress

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func TestPublishThatWaitsBehindAFloodIsRejectedAndNotStored(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{InFlight: 1, MaxMessages: 1}}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.term.hold()
		var last string
		for range 20 {
			last = n.send("s.x", "", "")
		}
		for range 6 {
			n.term.commit()
			pass(time.Second)
		}
		n.term.release()
		n.wantError(last, jsapi.CodeStreamTooManyRequests, "")
		if stored := n.state().Msgs; stored < 6 || stored >= 20 {
			t.Errorf("%d messages are stored", stored)
		}
	})
}
