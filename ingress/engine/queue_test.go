package engine

import (
	"fmt"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ports"
)

func TestFloodedQueueAdmitsOtherStreamsAndClients(t *testing.T) {
	t.Parallel()
	const limit = 64 << 20
	for name, flood := range map[string]struct{ size, clients int }{
		"small": {4 << 10, 1}, "large, from many clients": {1 << 20, 100},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q, flooded, quiet := newQueue(limit), new(stream), new(stream)
			publish := func(st *stream, client string, size int) offerResult {
				return q.offer(event{kind: evPublish, stream: st, msg: &ports.Msg{Reply: client + ".1"}}, size)
			}
			for range 2 {
				var last offerResult
				for i := range 2 * limit / flood.size {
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
