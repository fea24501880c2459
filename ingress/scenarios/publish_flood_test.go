package scenarios_test

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func TestPublishThatWaitsBehindAFloodIsRejectedAndNotStored(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{InFlight: 1, MaxMessages: 1}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		var last string
		for range 20 {
			last = n.Send("s.x", "", "")
		}
		for range 6 {
			n.Term.Commit()
			pass(time.Second)
		}
		n.Term.Release()
		n.WantError(last, jsapi.CodeStreamTooManyRequests, "")
		if stored := n.StreamState().Msgs; stored < 6 || stored >= 20 {
			t.Errorf("%d messages are stored", stored)
		}
	})
}
