package replication

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestLeaderKeepsTermAndLeaseWhileDisksPause(t *testing.T) {
	// The disks that pause, counted from the leader's.
	for name, disks := range map[string][]int{"leader": {0}, "followers": {1, 2}, "all": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(w *world) {
				var paused [3]atomic.Bool
				resume := make(chan struct{})
				for i, n := range w.nodes {
					n.wrap = func(fs vfs.FS) vfs.FS {
						return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
							if paused[i].Load() && op.Kind == errorfs.OpFileSyncData {
								<-resume
							}
							return nil
						}))
					}
				}
				w.found()
				w.pause(5 * time.Second) // connections from before the cluster had its ID are replaced at their next ping
				w.same(w.put("before"))
				leader := w.leader()
				term := leader.group().Term()
				for _, d := range disks {
					paused[(slices.Index(w.nodes, leader)+d)%3].Store(true)
				}
				result := newProposer(term, 50).next(nil)
				for i := range 50 {
					w.pause(Local().Heartbeat / 10)
					if err := term.Check(); err != nil {
						w.t.Errorf("after %d tenths of a heartbeat timeout: %v", i+1, err)
						break
					}
				}
				if len(result) > 0 {
					w.t.Error("the proposal ended while the disks paused")
				}
				close(resume)
				if err := <-result; err != nil {
					w.t.Errorf("the proposal: %v", err)
				}
				w.pause(4 * Local().Heartbeat)
				if err := term.Check(); err != nil {
					w.t.Errorf("after the pause: %v", err)
				}
			})
		})
	}
}
