package replication

import (
	"encoding/json"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// An archivedWorld has three nodes with a share of disk that the test sets.
type archivedWorld struct {
	*world
	spare  atomic.Int64
	values int
}

func archived(t *testing.T, f func(w *archivedWorld)) {
	t.Helper()
	t.Parallel()
	bubble(t, 3, func(plain *world) {
		w := &archivedWorld{world: plain}
		w.spare.Store(math.MaxInt64)
		w.tune = func(c *Config) { c.Spare = w.spare.Load }
		defer w.careFor()()
		w.grow(5)
		f(w)
	})
}

func (w *archivedWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *archivedWorld) writeRow(key string, row any) {
	w.t.Helper()
	value, err := json.Marshal(row)
	w.must(err)
	w.must(w.leader().host().Meta().Write(w.t.Context(), nil, []record.MetaWrite{{Key: key, Value: value}}))
}

// report records that an archiver has all of group 1, and returns its position.
func (w *archivedWorld) report(id string) uint64 {
	w.t.Helper()
	leader := w.leader()
	position := leader.group().Status().Applied
	w.must(leader.host().RecordArchiver(w.t.Context(), id, ArchiverRow{Stored: map[uint32]uint64{1: position}}))
	return position
}

// grow stores values, and waits for the snapshot after them.
func (w *archivedWorld) grow(values int) {
	for range values {
		w.put(value(w.values))
		w.values++
	}
	w.pause(testRetention().SnapshotAge + 2*testRetention().SnapshotCheck)
}

func (w *archivedWorld) wantFirst(position uint64) {
	w.t.Helper()
	w.pause(3 * testRetention().SnapshotCheck)
	for _, n := range w.nodes {
		if first, kept := n.group().Status().FirstLog, n.group().ArchiveLogBytes(); first != position || kept == 0 {
			w.t.Fatalf("the log of %s begins at %d and keeps %d bytes, want entry %d", n.name, first, kept, position)
		}
	}
}

func (w *archivedWorld) wantReleased() {
	w.t.Helper()
	w.pause(3 * testRetention().SnapshotCheck)
	for _, n := range w.nodes {
		s := n.group().Status()
		if kept, _ := n.host().ArchiveLog(); kept != 0 || s.LastLog-s.FirstLog > testRetention().MaxTrailing {
			w.t.Fatalf("%s has the entries %d to %d, and keeps %d bytes", n.name, s.FirstLog, s.LastLog, kept)
		}
	}
}

func (w *archivedWorld) restartAll() {
	w.powerCut(nil, 0, w.nodes...)
	for _, n := range w.nodes {
		n.up()
	}
	w.eventually("all to be sound", w.sound)
}

func TestEveryReplicaKeepsTheLogForTheSlowestArchiver(t *testing.T) {
	archived(t, func(w *archivedWorld) {
		slow := w.report("slow")
		w.grow(200)
		fast := w.report("fast")
		absent := w.follower()
		absent.down()
		w.grow(200)
		absent.up()
		w.grow(1)
		w.wantFirst(slow)
		w.report("slow")
		w.wantFirst(fast)
		w.report("fast")
		w.wantReleased()
	})
}

func TestTheKeptLogSurvivesACrashRightAfterTheFirstReport(t *testing.T) {
	archived(t, func(w *archivedWorld) {
		position := w.report("a")
		w.pause(3 * testRetention().SnapshotCheck)
		for _, n := range w.nodes {
			meta := n.host().Group(Metadata).Reader()
			if row, _ := meta.Meta(ArchiverPrefix + "a"); row.Version == 0 || meta.DurableApplied() < row.Version {
				w.t.Fatalf("%s has flushed entry %d, and the row is of entry %d", n.name, meta.DurableApplied(), row.Version)
			}
		}
		w.restartAll()
		w.grow(300)
		w.wantFirst(position)
	})
}

func TestAnIdleGroupReleasesTheKeptLogAfterARestart(t *testing.T) {
	archived(t, func(w *archivedWorld) {
		position := w.report("a")
		w.grow(300)
		n := w.follower()
		n.down()
		n.up()
		w.wantFirst(position)
		w.report("a")
		w.wantReleased()
	})
}

func TestTheKeptLogGivesWayAtItsShareOfTheDisk(t *testing.T) {
	archived(t, func(w *archivedWorld) {
		position := w.report("a")
		w.grow(300)
		least, most := int64(math.MaxInt64), int64(0)
		for _, n := range w.nodes {
			kept, limit := n.host().ArchiveLog()
			if limit != MaxArchiveLog {
				w.t.Errorf("the limit on a large disk is %d", limit)
			}
			least, most = min(least, kept), max(most, kept)
		}
		w.spare.Store(ArchiveLogReserve + most)
		w.wantFirst(position)
		w.spare.Store(ArchiveLogReserve + least - 1)
		w.wantReleased()

		w.spare.Store(math.MaxInt64)
		w.grow(300)
		w.wantReleased() // the archiver could not use it
		position = w.report("a")
		w.grow(300)
		w.wantFirst(position)
	})
}

func TestASilentArchiverIsForgotten(t *testing.T) {
	archived(t, func(w *archivedWorld) {
		const left = time.Minute
		host, position := w.leader().host(), w.leader().group().Status().Applied
		expiry := time.Now().Add(left)
		w.writeRow(ArchiverPrefix+"gone", ArchiverRow{
			Stored: map[uint32]uint64{1: position}, At: host.Group(Metadata).Now() - int64(ArchiverExpiry-left),
		})
		w.grow(300)
		w.pause(time.Until(expiry) - 3*time.Second)
		w.wantFirst(position)
		w.pause(time.Until(expiry))
		w.wantReleased()
		w.report("other")
		if row, err := w.leader().host().Meta().Get(ArchiverPrefix + "gone"); err != nil || row.Version != 0 {
			w.t.Errorf("the expired row is %+v: %v", row, err)
		}
	})
}

func TestAnArchiverIsBehindOnlyWhileItReports(t *testing.T) {
	archived(t, func(w *archivedWorld) {
		host := w.leader().host()
		w.report("a")
		if host.ArchiverBehind() {
			w.t.Error("an archiver that keeps up is behind")
		}
		w.must(host.RecordArchiver(w.t.Context(), "a", ArchiverRow{Behind: true}))
		w.pause(ArchiverSilence - time.Second)
		if !host.ArchiverBehind() {
			w.t.Error("the report has no effect")
		}
		w.pause(time.Second)
		if host.ArchiverBehind() {
			w.t.Error("a silent archiver still slows moves down")
		}
	})
}

func TestAnEmptyReplicaDoesNotReplayTheKeptLog(t *testing.T) {
	archived(t, func(w *archivedWorld) {
		w.must(w.leader().host().RecordArchiver(w.t.Context(), "a", ArchiverRow{})) // it has nothing of the group
		w.grow(300)
		w.wantFirst(1)
		victim := w.follower()
		old := victim.group().Server()
		victim.group().takeOutOfService(damagef("a test"))
		w.eventually("the repair", func() bool { return victim.group().Server() != old && w.sound() })
		w.complete(w.values)
		if first := victim.group().Status().FirstLog; first == 1 {
			w.t.Error("the new replica has replayed the whole log")
		}
	})
}
