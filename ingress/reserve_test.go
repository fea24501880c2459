package ingress

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func TestFloodedQueueAdmitsOtherStreamsAndClients(t *testing.T) {
	t.Parallel()
	for name, flood := range map[string]struct{ size, clients int }{
		"small": {4 << 10, 1}, "large, from many clients": {1 << 20, 100},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q, flooded, quiet := newQueue(DefaultQueueBytes), new(stream), new(stream)
			publish := func(st *stream, client string, size int) offered {
				return q.offer(event{kind: evPublish, stream: st, msg: &Msg{Reply: client + ".1"}}, size)
			}
			for range 2 {
				var last offered
				for i := range 2 * DefaultQueueBytes / flood.size {
					last = publish(flooded, fmt.Sprint("flood", i%flood.clients), flood.size)
				}
				if last != full {
					t.Error("the flood is not rejected")
				}
				if publish(flooded, "other", 1000) != taken {
					t.Error("another client of the stream is rejected")
				}
				for range 100 {
					if publish(quiet, "other", 1000) != taken {
						t.Fatal("another stream is rejected")
					}
				}
				q.take(nil)
			}
		})
	}
}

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
