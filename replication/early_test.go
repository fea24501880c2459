package replication

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// slowLeader is a leader that is stuck in the fsync of one entry, which its followers have stored.
type slowLeader struct {
	*node

	release chan struct{}
	durable atomic.Bool
	done    chan error
}

func newSlowLeader(w *world) *slowLeader {
	w.t.Helper()
	s := &slowLeader{release: make(chan struct{})}
	var slow atomic.Pointer[node]
	for _, n := range w.nodes {
		n.wrap = func(fs vfs.FS) vfs.FS {
			return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileSyncData && strings.Contains(op.Path, "groups/1/log") && slow.Load() == n {
					<-s.release
				}
				return nil
			}))
		}
	}
	w.found()
	w.put(value(0))
	w.pause(time.Second)
	s.node = w.leader()
	synctest.Wait()
	slow.Store(s.node)
	before := s.group().replica.Load().log.LastIndex()
	s.done = newProposer(s.group().Term(), 50).next(func() { s.durable.Store(true) })
	synctest.Wait()
	for _, n := range w.nodes {
		if last := n.group().replica.Load().log.LastIndex(); n != s.node && last != before+1 {
			w.t.Errorf("%s has entry %d during the leader's fsync of %d", n.name, last, before+1)
		}
	}
	rep := s.group().replica.Load()
	source{s.group(), rep}.raiseOwnMark()
	if s.durable.Load() || len(s.done) > 0 || rep.marks.Of(string(rep.server)).Index > before {
		w.t.Error("the entry was reported as durable before its fsync")
	}
	for _, p := range s.group().instance.Load().transport.Progress() {
		if p.Match > before {
			w.t.Errorf("%s counts as having entry %d, which the leader has not stored", p.Address, p.Match)
		}
	}
	return s
}

func TestFsyncsOfLeaderAndFollowersOverlap(t *testing.T) {
	t.Parallel()
	bubble(t, 3, func(w *world) {
		s := newSlowLeader(w)
		w.fabric.Isolate(s.name, w.others(s.node)...) // the commit needs no further message
		close(s.release)
		wantErr(w.t, "the proposal", <-s.done, nil)
		if !s.durable.Load() {
			w.t.Error("the entry was not reported as durable")
		}
	})
}

func TestEarlyAnswerOfARestartedFollowerDoesNotCount(t *testing.T) {
	t.Parallel()
	bubble(t, 3, func(w *world) {
		s := newSlowLeader(w)
		for _, name := range w.others(s.node) {
			w.fabric.Crash(name)
		}
		w.fabric.Isolate(s.name, w.others(s.node)...)
		synctest.Wait()
		close(s.release)
		if err := <-s.done; err == nil {
			w.t.Error("the entry was committed on answers from closed connections")
		}
	})
}

func TestPowerCutDuringTheLeadersFsync(t *testing.T) {
	t.Parallel()
	bubble(t, 3, func(w *world) {
		s := newSlowLeader(w)
		w.fabric.Isolate(s.name, w.others(s.node)...)
		s.planner().dead.Store(true)
		disk := s.mu.fs.CrashClone(vfs.CrashCloneCfg{})
		w.fabric.Crash(s.name)
		close(s.release)
		s.down()
		w.fabric.Rejoin(s.name, w.others(s.node)...)
		s.lost(disk)
		s.up()
		if seq := w.put(value(1)); seq == 0 {
			w.t.Error("the new leader stored nothing")
		}
		w.eventually("all replicas to be healthy", w.sound)
		w.eventually("all replicas to be even", w.even)
		w.equalStates()
		if _, err := s.group().Reader().Message(testStream, 50_001); err != nil {
			w.t.Errorf("the old leader lacks the entry that its followers kept: %v", err)
		}
	})
}
