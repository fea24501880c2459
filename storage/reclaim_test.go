package storage

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const reclaimMessage = 10 << 10

// putNoise stores the messages 1 to n of a stream.
func putNoise(t *testing.T, s *Store, id record.StreamID, n uint64) {
	t.Helper()
	commit(t, s, func(b *Batch) {
		for seq := uint64(1); seq <= n; seq++ {
			must(t, b.PutMessage(id, seq, noise(newRNG(uint64(id)<<32+seq), reclaimMessage)))
		}
	})
}

// flushAmongOthers flushes with rows that fill many blocks and take little room: Pebble compacts by itself a table that is
// mostly deletions.
func flushAmongOthers(t *testing.T, s *Store) {
	t.Helper()
	commit(t, s, func(b *Batch) {
		for id := range record.ConsumerID(40) {
			b.PutConsumer(1000, id, make([]byte, blockSize))
		}
	})
	must(t, s.Flush())
}

func tableBytes(s *Store) int64 { return s.active.db.Metrics().Total().TablesSize }

// TestReclaim: messages give their room back however they were deleted, over a restart, too; what is left stays.
func TestReclaim(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		streams record.StreamID
		each    uint64
		left    []uint64
		remove  func(*Batch, record.StreamID) // nil: one by one
	}{
		"purged":            {1, 400, []uint64{400}, func(b *Batch, id record.StreamID) { b.DeleteMessages(id, 1, 399) }},
		"stream deleted":    {1, 400, nil, (*Batch).DeleteStream},
		"worked off":        {1, 400, nil, nil},
		"first job stuck":   {1, 400, []uint64{1, 400}, nil},
		"many small queues": {100, 5, []uint64{1}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := Config{FS: vfs.NewMem(), Dir: testDir, MemTableSize: 16 << 20}
			s := openStore(t, cfg)
			for id := range c.streams {
				putNoise(t, s, id, c.each)
			}
			must(t, s.Flush())
			n := uint64(len(c.left))
			state := record.StreamState{FirstSeq: c.each + 1, LastSeq: c.each, Messages: n, Bytes: n * reclaimMessage}
			if n > 0 {
				state.FirstSeq = c.left[0]
			}
			for id := range c.streams {
				commit(t, s, func(b *Batch) {
					b.PutStreamState(id, &state)
					if c.remove != nil {
						c.remove(b, id)
						return
					}
					for seq := uint64(1); seq <= c.each; seq++ {
						if !slices.Contains(c.left, seq) {
							b.DeleteMessage(id, seq)
						}
					}
				})
			}
			flushAmongOthers(t, s)
			closeStore(t, s)
			s = openStore(t, cfg)
			before := hashOf(t, s)
			must(t, s.Reclaim(t.Context()))
			live := int64(c.streams) * int64(state.Bytes)
			if got := tableBytes(s); got > live+10*reclaimMessage {
				t.Errorf("%d bytes of tables for messages of %d", got, live)
			}
			if got := hashOf(t, s); got != before {
				t.Errorf("state %v, want %v", got, before)
			}
		})
	}
}

// TestReclaimIsCanceled: a stop does not wait for it.
func TestReclaimIsCanceled(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := openStore(t, testConfig(vfs.NewMem())).Reclaim(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want it canceled", err)
	}
}

// TestReclaimBesideALargeQueue: what was worked off is found although most of the state is alive, and only then is
// anything written.
func TestReclaimBesideALargeQueue(t *testing.T) {
	t.Parallel()
	const n, done = 400, 100
	s := openStore(t, Config{FS: vfs.NewMem(), Dir: testDir, MemTableSize: 16 << 20})
	putNoise(t, s, 1, n)
	from := func(first uint64) {
		commit(t, s, func(b *Batch) {
			for seq := uint64(1); seq < first; seq++ {
				b.DeleteMessage(1, seq)
			}
			left := n + 1 - first
			b.PutStreamState(1, &record.StreamState{FirstSeq: first, LastSeq: n, Messages: left, Bytes: left * reclaimMessage})
		})
		flushAmongOthers(t, s)
		must(t, s.Reclaim(t.Context()))
	}
	from(1)
	if got := s.Stats().Compactions; got != 0 {
		t.Errorf("%d compactions with nothing deleted", got)
	}
	from(done + 1)
	if got := tableBytes(s); got > (n-done+15)*reclaimMessage { // the other rows take some, too
		t.Errorf("%d bytes of tables for %d messages of %d", got, n-done, reclaimMessage)
	}
}

// TestWorthCompacting tries each bound at its edge, and past it.
func TestWorthCompacting(t *testing.T) {
	t.Parallel()
	r := reclaimer{minFreed: 10, maxLive: 100}
	for _, c := range []struct {
		used, live uint64
		want       bool
	}{{10, 0, true}, {9, 0, false}, {50, 20, true}, {49, 20, false}, {1000, 100, true}, {1000, 101, false}} {
		if got := r.worthCompacting(c.used, c.live); got != c.want {
			t.Errorf("%d bytes alive of %d: %v, want %v", c.live, c.used, got, c.want)
		}
	}
}

// Each flush overlaps only the one before it, as the rows of a queue do between two calls of Reclaim. That adds a sublevel,
// but Pebble sees no reason to compact.
func TestCommitsDoNotWaitForACompactionThatIsNotDue(t *testing.T) {
	t.Parallel()
	s := openStore(t, Config{FS: vfs.NewMem(), Dir: testDir, MemTableSize: 16 << 20})
	for n := range l0StopWrites + 1 {
		must(t, s.active.db.Set(numberKey(n), nil, pebble.NoSync))
		must(t, s.active.db.Set(numberKey(n+1), nil, pebble.NoSync))
		must(t, s.active.db.Flush())
	}
	if sublevels := s.active.db.Metrics().Levels[0].Sublevels; sublevels < l0StopWrites || s.isBacklogged(s.active) {
		t.Errorf("level 0 has %d sublevels; commits wait: %v", sublevels, s.isBacklogged(s.active))
	}
}
