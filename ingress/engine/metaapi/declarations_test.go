package metaapi

import (
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestDeclarationsTakeTurnsAndShareRepeats(t *testing.T) {
	t.Parallel()
	const queues = 2 * maxCreating
	for freeStreams, together := range map[int]int32{1000: maxCreating, 10: 1} {
		synctest.Test(t, func(t *testing.T) {
			var d declarations
			var started, rejected atomic.Int32
			commit := make(chan struct{})
			create := func() *jsapi.Error {
				end, err := d.awaitTurn(t.Context(), "A", func(streams int) bool { return streams <= freeStreams })
				if err == nil {
					started.Add(1)
					<-commit
					end()
				}
				return nil
			}
			for i := range maxDeclaring + 1 {
				go func() {
					if d.share(strconv.Itoa(i%queues), create) != nil {
						rejected.Add(1)
					}
				}()
			}
			if synctest.Wait(); started.Load() != together {
				t.Errorf("%d creations at a time, want %d", started.Load(), together)
			}
			close(commit)
			if synctest.Wait(); started.Load() != queues || rejected.Load() != 1 {
				t.Errorf("%d creations and %d rejections, want %d and 1", started.Load(), rejected.Load(), queues)
			}
		})
	}
}
