package idle

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestMemoryIsReleasedOnlyByAnIdleNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var entries, allocated, free, evictions, releases atomic.Uint64
		sample := func() usage { return usage{entries.Load(), allocated.Load(), free.Load()} }
		go releaseWhenIdle(t.Context(), sample, func() { evictions.Add(1) }, func() {
			releases.Add(1)
			free.Store(0)
		})
		for _, step := range []struct {
			name                     string
			seconds                  int
			entries, allocated, free uint64 // the first two are per second
			releases                 uint64
		}{
			{"never used", 600, 0, 1 << 20, 0, 0},
			{"writing", 600, 50, 1 << 20, 1 << 30, 0},
			{"a pause", 45, 0, 0, 1 << 30, 0},
			{"reading", 600, 0, 50 << 20, 1 << 30, 0},
			{"idle", 90, 1, 1 << 20, 0, 1},
			{"still idle", 3600, 1, 1 << 20, maxFreeBytes, 0},
			{"a late compaction has freed memory", 600, 0, 0, maxFreeBytes + 1, 1},
		} {
			free.Store(step.free)
			for range step.seconds {
				entries.Add(step.entries)
				allocated.Add(step.allocated)
				<-time.After(time.Second)
				synctest.Wait()
			}
			if got := releases.Swap(0); got != step.releases {
				t.Errorf("%s: %d releases, want %d", step.name, got, step.releases)
			}
		}
		if got := evictions.Load(); got != 1 {
			t.Errorf("%d evictions after one busy period", got)
		}
	})
}
