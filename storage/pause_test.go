package storage

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// appender publishes with random message IDs to busy streams, whose tables collect in level 0.
type appender struct {
	t   *testing.T
	s   *Store
	seq uint64
}

// newPausedAppender returns once compactions have first brought level 0 back below its limit.
func newPausedAppender(t *testing.T) *appender {
	t.Helper()
	a := &appender{t: t, s: openStore(t, testConfig(vfs.NewMem()))}
	for stream := range record.StreamID(maxBusyStreams) {
		a.s.active.busy.markBusy(stream + 1)
	}
	for !a.s.active.compactions.pause.isActive() {
		if a.flush(); a.seq > l0Tables {
			t.Fatalf("no pause after %d flushes, with %d tables in level 0", a.seq, a.tables())
		}
	}
	return a
}

// flush writes one message per stream, and reports whether compactions followed.
func (a *appender) flush() (compacted bool) {
	a.seq++
	before, rng := a.s.active.db.Metrics().Compact.Count, newRNG(a.seq)
	commit(a.t, a.s, func(b *Batch) {
		for stream := range record.StreamID(maxBusyStreams) {
			must(a.t, b.PutMessage(stream+1, a.seq, serialized("jobs", 100)))
			b.PutID(stream+1, 1, record.DedupRow{ID: strconv.FormatUint(rng.Uint64(), 16), Seq: a.seq})
		}
	})
	must(a.t, a.s.Flush())
	synctest.Wait()
	return a.s.active.db.Metrics().Compact.Count > before
}

func (a *appender) tables() int64 { return a.s.active.db.Metrics().Levels[0].TablesCount }

func TestFullLevel0IsCompactedOncePerSeveralFlushes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newPausedAppender(t)
		for i := 1; i <= 2*pauseFlushes; i++ {
			want := i%pauseFlushes == 0
			if got := a.flush(); got != want {
				t.Fatalf("compactions after flush %d: %t, want %t", i, got, want)
			}
			if got := a.tables(); want && got >= l0Tables {
				t.Fatalf("compactions left %d tables in level 0, want fewer than %d", got, l0Tables)
			}
		}
	})
}

func TestCompactionPauseEndsOnAnIdleStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newPausedAppender(t)
		for a.tables() < l0Tables {
			if a.flush() {
				t.Fatal("compactions ran during the pause")
			}
		}
		<-time.After(maxPause)
		synctest.Wait()
		if got := a.tables(); got >= l0Tables {
			t.Errorf("%d tables in level 0 after the pause, want fewer than %d", got, l0Tables)
		}
	})
}

func TestReclaimDoesNotWaitForACompactionPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newPausedAppender(t)
		a.flush()
		before, began := a.tables(), time.Now()
		must(t, a.s.Reclaim(t.Context())) // no stream has counters, so all messages count as deleted
		if waited := time.Since(began); waited > 0 || a.tables() >= before {
			t.Errorf("waited %v, and level 0 went from %d to %d tables; want no wait and fewer", waited, before, a.tables())
		}
	})
}
