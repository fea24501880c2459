package replication

import (
	"sync/atomic"
	"testing"
	"time"
)

// TestShortDiskKeepsLittleLog: when a disk gets short of space, logs give theirs back although nothing new comes, and
// replicas start and follow with what is left.
func TestShortDiskKeepsLittleLog(t *testing.T) {
	t.Parallel()
	bubble(t, 3, func(w *world) {
		var short atomic.Bool
		w.tune = func(c *Config) { c.Short = short.Load }
		w.cared(func(w *world) {
			w.pause(2 * testRetention().SnapshotAge)
			entries := func(n *node) uint64 {
				log := n.group().instance.Load().replica.log
				return log.LastIndex() - log.FirstIndex() + 1
			}
			for _, n := range w.nodes {
				if got := entries(n); got < testRetention().MinTrailing {
					t.Fatalf("%s has %d entries, want %d at least", n.name, got, testRetention().MinTrailing)
				}
			}
			short.Store(true)
			w.pause(2 * testRetention().SnapshotCheck)
			for _, n := range w.nodes {
				if got := entries(n); got > 2*lowestTrailing+1 {
					t.Errorf("%s keeps %d entries on a short disk", n.name, got)
				}
				if s := n.group().instance.Load().replica.log.Stats(); s.Spares > 0 {
					t.Errorf("%s keeps %d spare segments on a short disk", n.name, s.Spares)
				}
			}
			behind := w.follower()
			w.powerCut(nil, 0, behind)
			for i := range 50 {
				w.put(value(200 + i))
			}
			w.pause(2 * time.Second)
			behind.up()
			w.powerCut(nil, 0, w.nodes...)
			for _, n := range w.nodes {
				n.up()
			}
			w.eventually("all to be sound", w.sound)
			w.complete(250)
		})
	})
}

// TestTailRightBehindASnapshot: a deposed leader has nothing in its log but a tail that nobody else has, behind the snapshot
// at which all are. Raft finds no entry that both logs share, and the snapshot that it is sent changes nothing.
func TestTailRightBehindASnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, 3, func(w *world) {
		w.found()
		for i := range 100 {
			w.put(value(i))
		}
		w.pause(time.Second)
		old := w.leader()
		g := old.group()
		if err := g.instance.Load().takeSnapshot(); err != nil {
			t.Fatal(err)
		}
		rep := g.replica.Load()
		snap := rep.store.Pointer().Snapshot.Index
		if rep.log.FirstIndex() > snap {
			t.Fatalf("the log begins at %d, behind the snapshot's own entry %d", rep.log.FirstIndex(), snap)
		}
		if err := rep.log.TruncatePrefix(snap); err != nil { // as after an install
			t.Fatal(err)
		}
		w.fabric.Isolate(old.name, w.others(old)...)
		p := newProposer(g.Term(), 50)
		for range 10 {
			p.next(nil)
		}
		w.eventually("the term to end", func() bool { return g.Term() == nil })
		next := w.leader()
		if err := next.group().replica.Load().log.TruncatePrefix(snap - 1); err != nil {
			t.Fatal(err)
		}
		w.fabric.Rejoin(old.name, w.others(old)...)
		w.eventually("the deposed leader to follow", func() bool {
			return old.group().Status().LastLog == next.group().Status().LastLog
		})
		w.put("after")
		w.eventually("all to be even", func() bool {
			return old.group().Status().Applied == next.group().Status().Applied
		})
	})
}
