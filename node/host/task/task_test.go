package task

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestLoopsOutliveTheStartAndEndByCancel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start, cancel := context.WithCancel(t.Context())
		g := NewGroup(start)
		cancel()
		var endless, bounded int
		g.Go(func(ctx context.Context) { Every(ctx, time.Second, func() bool { endless++; return true }) })
		g.Go(func(ctx context.Context) { Every(ctx, time.Second, func() bool { bounded++; return bounded < 2 }) })
		<-time.After(3500 * time.Millisecond)
		g.Cancel()
		g.Wait()
		if endless != 4 || bounded != 2 {
			t.Errorf("%d and %d calls, want 4 and 2", endless, bounded)
		}
	})
}
