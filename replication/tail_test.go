package replication

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestTailOfADeposedLeaderIsNotCommitted: a leader is cut off with entries that nobody else has. The next one is slow to
// store its first entry, so its appends fail for a while; meanwhile the third node makes that entry a committed one. The
// deposed leader, reached again in between, hears of an index up to which it has entries, but not those.
func TestTailOfADeposedLeaderIsNotCommitted(t *testing.T) {
	t.Parallel()
	for delay := 700 * time.Millisecond; delay <= 1500*time.Millisecond; delay += 20 * time.Millisecond {
		if !inSample(int(delay/(20*time.Millisecond)), 2) {
			continue
		}
		t.Run(delay.String(), func(t *testing.T) {
			t.Parallel()
			bubble(t, 3, func(w *world) { w.deposedWithTail(delay) })
		})
	}
}

func (w *world) deposedWithTail(delay time.Duration) {
	w.t.Helper()
	w.tune = func(c *Config) { c.Timeouts = LAN() }
	var armed atomic.Bool
	var old *node
	for _, n := range w.nodes {
		n.wrap = func(fs vfs.FS) vfs.FS {
			return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind != errorfs.OpFileSyncData || !strings.Contains(op.Path, "groups/1/log") || !armed.Load() || n == old {
					return nil
				}
				if in := n.mu.host.Group(1).instance.Load(); in == nil || !in.isLeader() || !armed.CompareAndSwap(true, false) {
					return nil
				}
				w.fabric.Rejoin(old.name, w.others(old)...)
				<-time.After(delay)
				return nil
			}))
		}
	}
	w.found()
	w.put("before")
	w.pause(time.Second)
	old = w.leader()
	w.fabric.Isolate(old.name, w.others(old)...)
	for i := range 6 {
		old.planner().submit(&request{value: fmt.Sprint("tail ", i), answer: make(chan answer, 1)})
	}
	armed.Store(true)
	w.eventually("another leader, which is slow", func() bool { return !armed.Load() })
	acked := acks{}
	for i := range 5 {
		v := fmt.Sprint("after ", i)
		acked[w.put(v)] = v
	}
	w.holds(acked)
}
