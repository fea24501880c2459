package replication

import (
	"bytes"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// TestOldDiskNeverDecides is the worst that an old disk can do: one of three voters has
// acknowledged something and lost it, the second has never had it, the third, which has
// it, is away. The two must not decide without it.
func TestOldDiskNeverDecides(t *testing.T) {
	t.Parallel()
	neverDecides(t, func(_ *world, before, _ *vfs.MemFS) *vfs.MemFS { return before })
}

// TestTornLookNeverDecides is the same with the smallest damage that there is: one bit of the last batch, which was
// acknowledged, and which no seal vouches for. The log takes it for a torn write and cuts it off.
func TestTornLookNeverDecides(t *testing.T) {
	t.Parallel()
	neverDecides(t, func(w *world, _, now *vfs.MemFS) *vfs.MemFS {
		e, dir := diskEdit{w, now}, "data/groups/1/log"
		segments := e.segments(dir)
		last := segments[len(segments)-1]
		at := bytes.LastIndex(e.read(last), []byte(value(219)))
		if at < 0 {
			t.Fatalf("%s has no %q", last, value(219))
		}
		e.flip(last, at)
		if r, err := seglog.Check(now, dir); err != nil || !r.Torn {
			t.Fatalf("%+v, %v: want a log that looks torn", r, err)
		}
		return now
	})
}

// neverDecides has the power of a node fail that alone with the leader has what was acknowledged last, and gives it the
// disk that worse makes of the one it had before and the one it has.
func neverDecides(t *testing.T, worse func(w *world, before, now *vfs.MemFS) *vfs.MemFS) {
	t.Helper()
	cared(t, func(w *world) {
		leader := w.leader()
		var lagging, old *node
		for _, n := range w.nodes {
			switch {
			case n == leader:
			case lagging == nil:
				lagging = n
			default:
				old = n
			}
		}
		w.fabric.Isolate(lagging.name, leader.name)
		w.pause(time.Second)
		disk := old.mu.fs.CrashClone(crashAll)
		for i := range 20 {
			w.put(value(200 + i))
		}
		if w.leader() != leader {
			t.Fatal("another leader: nothing to see here")
		}
		w.pause(time.Second)
		// Marks travel with hellos: the lagging one hears the other's when it comes back.
		w.powerCut(nil, 0, lagging)
		w.fabric.Isolate(lagging.name, leader.name)
		lagging.up()
		heard := func() bool {
			have := old.group().replica.Load()
			return lagging.group().replica.Load().marks.Of(string(have.server)).Index >= have.position().LastIndex
		}
		w.eventually("the lagging one to hear of the marks", heard)
		w.powerCut(nil, 0, leader, old)
		old.mu.fs = worse(w, disk, old.mu.fs)
		old.up()
		w.pause(DefaultRecoveryWait + 20*time.Second) // until only the mark prevents an election
		for _, n := range []*node{lagging, old} {
			if term := n.group().Term(); term == nil || term.Check() != nil {
				continue
			}
			for i := range 20 {
				if _, err := n.group().Reader().Message(testStream, uint64(201+i)); err != nil {
					t.Fatalf("%s leads: message %d was acknowledged and is lost", n.name, 201+i)
				}
			}
		}
		leader.up()
		w.eventually("all to be sound", w.sound)
		w.complete(220)
	})
}
