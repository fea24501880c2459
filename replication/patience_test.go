package replication

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// slowDisks returns the delay of each node's fsyncs, in nanoseconds. It must precede the start of the nodes.
func (w *world) slowDisks() []atomic.Int64 {
	delays := make([]atomic.Int64, len(w.nodes))
	for i, n := range w.nodes {
		n.wrap = func(fs vfs.FS) vfs.FS {
			return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if delay := delays[i].Load(); delay > 0 && (op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSync) {
					w.pause(time.Duration(delay))
				}
				return nil
			}))
		}
	}
	return delays
}

// Times are in election timeouts, which are a second by default.
func TestTwoVotersWithSlowDisksElectALeader(t *testing.T) {
	election := Local().Election
	for _, tc := range []struct {
		slow          int
		fsync, within float64
	}{{0, 0, 8}, {1, 0.6, 60}, {1, 1, 60}, {1, 2, 60}, {2, 0.6, 60}, {2, 1, 60}, {2, 2, 60}} {
		t.Run(fmt.Sprint(tc.slow, " disks take ", tc.fsync), func(t *testing.T) {
			bubble(t, 3, func(w *world) {
				delays := w.slowDisks()
				w.found()
				w.same(w.put("before"))
				w.pause(4 * election)
				old := w.leader()
				left := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == old })
				for _, n := range left[:tc.slow] {
					delays[slices.Index(w.nodes, n)].Store(int64(tc.fsync * float64(election)))
				}
				old.down()
				w.elects(time.Duration(tc.within * float64(election)))
				w.put("after")
				for _, n := range left {
					delays[slices.Index(w.nodes, n)].Store(0)
					if got := n.group().instance.Load().raft.ReloadableConfig().ElectionTimeout; got != election {
						t.Errorf("%s keeps the election timeout %v", n.name, got)
					}
				}
			})
		})
	}
}
