package storage

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// queueEntry makes the changes of one entry of a queue. They depend only on the seed and the index.
func queueEntry(tb testing.TB, b *Batch, seed, index uint64) {
	tb.Helper()
	const perEntry = 4
	r := newRNG(seed<<32 + index)
	subject := func(seq uint64) string { return fmt.Sprint("s", seq%3) }
	last := index * perEntry
	for seq := last - perEntry + 1; seq <= last; seq++ {
		must(tb, b.PutMessage(1, seq, serialized(subject(seq), 20)))
	}
	for range r.IntN(12) {
		seq := last - r.Uint64N(min(last, 60))
		key := fmt.Append(nil, seq%7)
		switch r.IntN(7) {
		case 0, 1:
			b.DeleteMessage(1, seq)
			b.DeleteSubject(1, subject(seq), seq)
		case 2:
			b.DeleteMessages(1, seq-min(seq, r.Uint64N(2*shortMessageRange)), seq)
		case 3:
			b.PutJobRow(1, key, fmt.Append(nil, index))
		case 4:
			b.DeleteJobRow(1, key)
		case 5:
			b.PutPending(1, 1, &record.Pending{Seq: seq, Count: uint32(index)})
		case 6:
			b.DeletePendings(1, 1, seq, seq+r.Uint64N(2*shortRange))
		}
	}
	b.SetApplied(index, 1, record.Fence{}, int64(index))
}

func TestDeferredCommitsGiveTheSameState(t *testing.T) {
	t.Parallel()
	for seed := range uint64(thinned(8)) {
		r, mem := newRNG(seed), vfs.NewCrashableMem()
		plain, deferred := openStore(t, testConfig(vfs.NewMem())), openStore(t, testConfig(mem))
		for index := uint64(1); index <= 300; index++ {
			a, b := plain.NewBatch(), deferred.NewBatch()
			queueEntry(t, a, seed, index)
			queueEntry(t, b, seed, index)
			must(t, a.Commit())
			if r.IntN(20) == 0 {
				must(t, b.Commit())
			} else {
				must(t, b.CommitDeferred())
			}
			got := deferred
			switch r.IntN(60) {
			case 0:
				must(t, deferred.Flush())
				got = openStore(t, testConfig(mem.CrashClone(vfs.CrashCloneCfg{})))
			case 1:
				must(t, deferred.PublishLocal(SnapshotMeta{Index: index, Term: 1}))
				got = openStore(t, testConfig(mem.CrashClone(vfs.CrashCloneCfg{})))
			case 2, 3:
			default:
				continue
			}
			if got, want := hashOf(t, got), hashOf(t, plain); got != want {
				t.Fatalf("seed %d, entry %d: state %v, want %v", seed, index, got, want)
			}
		}
	}
}

func TestDeferredMessageThatIsDeletedIsNeverWritten(t *testing.T) {
	t.Parallel()
	s := openStore(t, testConfig(vfs.NewMem()))
	b := s.NewBatch()
	must(t, b.PutMessage(1, 1, serialized("a", 10)))
	b.SetApplied(1, 1, record.Fence{}, 1)
	must(t, b.CommitDeferred())
	b.DeleteMessage(1, 1)
	b.DeleteSubject(1, "a", 1)
	b.SetApplied(2, 1, record.Fence{}, 2)
	must(t, b.CommitDeferred())
	view, err := s.ReadLimited(1000)
	must(t, err)
	must(t, view.ScanKeys(1, 0, func(uint64) bool { return true }))
	must(t, view.ScanSubject(1, "a", 0, func(uint64) bool { return true }))
	if rows := view.Used() - 2*seekCost; rows != 0 {
		t.Errorf("the scans passed %d rows or tombstones, want none", rows)
	}
	must(t, view.Close())
}

func TestBatchSortsAnyKeys(t *testing.T) {
	t.Parallel()
	for seed := range uint64(40) {
		r, b := newRNG(seed), &Batch{}
		for range r.IntN(1 << (seed % 13)) {
			b.DeleteJobRow(1, awkwardKey(r))
		}
		ops := b.ops[prefixIndex(prefixJob)]
		want := slices.Clone(ops)
		slices.SortStableFunc(want, func(x, y rowOp) int { return bytes.Compare(b.keyOf(&x), b.keyOf(&y)) })
		for i, at := range b.sortedByKey(ops) {
			if ops[at.op].order != want[i].order {
				t.Fatalf("seed %d: key %d is %q, want %q", seed, i, b.keyOf(&ops[at.op]), b.keyOf(&want[i]))
			}
		}
	}
}

// awkwardKey returns keys with long common parts, NULs and many duplicates.
func awkwardKey(r *rand.Rand) (key []byte) {
	for range r.IntN(6) {
		key = append(key, pick(r, []string{"\x00", "a", "\xff", "\x00\x00\x00\x00\x00\x00\x00", "long common part"})...)
	}
	return key
}

func TestMessagesOfABusyStreamGetTablesOfTheirOwn(t *testing.T) {
	t.Parallel()
	s, r := openStore(t, testConfig(vfs.NewMem())), newRNG(1)
	for seq := uint64(1); seq <= 100; seq++ {
		commit(t, s, func(b *Batch) {
			must(t, b.PutMessage(1, seq, serialized("small", 1)))
			must(t, b.PutMessage(2, seq, noise(r, 4000)))
			b.PutStreamState(2, &record.StreamState{LastSeq: seq})
		})
		if seq == 5 { // the first tables were written before the stream was busy
			must(t, s.active.db.Compact(context.Background(), []byte{0}, []byte{0xff}, false))
		}
	}
	must(t, s.Flush())
	levels, err := s.active.db.SSTables()
	must(t, err)
	busy := func(key pebble.InternalKey) int {
		return bytes.Compare(key.UserKey[:min(len(key.UserKey), 5)], appendStream(nil, prefixMessage, 2))
	}
	own := 0
	for _, table := range slices.Concat(levels...) {
		if busy(table.Smallest) != busy(table.Largest) {
			t.Errorf("a table spans %q to %q", table.Smallest.UserKey, table.Largest.UserKey)
		} else if busy(table.Smallest) == 0 {
			own++
		}
	}
	if own == 0 {
		t.Error("the stream has no table")
	}
}

func TestSmallConsumersLeaveNoRangeTombstones(t *testing.T) {
	t.Parallel()
	for pending, want := range map[uint64]uint64{0: 0, 3: 0, 2 * fewRows: 1} {
		s := openStore(t, testConfig(vfs.NewMem()))
		commit(t, s, func(b *Batch) {
			for seq := range pending {
				b.PutPending(1, 1, &record.Pending{Seq: seq})
			}
		})
		must(t, s.Flush())
		snapshot := s.active.db.NewSnapshot() // keeps compactions from dropping the tombstone
		commit(t, s, func(b *Batch) { b.DeleteConsumer(1, 1) })
		must(t, s.Flush())
		ranges := rangeTombstones(t, s)
		must(t, snapshot.Close())
		if ranges != want {
			t.Errorf("%d pending rows: %d range tombstones, want %d", pending, ranges, want)
		}
		must(t, s.Pendings(1, 1, 0, func(p record.Pending) bool {
			t.Errorf("%d pending rows: %d is left", pending, p.Seq)
			return false
		}))
	}
}

func TestLongRunOfSubjectRowsIsDeletedAsARange(t *testing.T) {
	t.Parallel()
	// Message 1 and the last one stay. So does a message in the middle, if there is one, and any of the other subject.
	for _, c := range []struct{ deleted, middle, ranges uint64 }{
		{minSubjectRun - 1, 0, 0}, {minSubjectRun, 0, 1}, {minSubjectRun + 20, 10, 1}, {minSubjectRun + 20, 500, 0},
	} {
		s := openStore(t, testConfig(vfs.NewMem()))
		last := c.deleted + 2
		commit(t, s, func(b *Batch) {
			for seq := range last {
				must(t, b.PutMessage(1, seq+1, serialized("a", 1)))
			}
			must(t, b.PutMessage(1, last+1, serialized("b", 1)))
		})
		must(t, s.Flush())
		snapshot := s.active.db.NewSnapshot() // keeps compactions from dropping the tombstone
		commit(t, s, func(b *Batch) {
			for seq := uint64(2); seq < last; seq++ {
				if seq != c.middle {
					b.DeleteSubject(1, "a", seq)
				}
			}
		})
		must(t, s.Flush())
		if got := rangeTombstones(t, s); min(got, 1) != c.ranges {
			t.Errorf("%+v: %d range tombstones", c, got)
		}
		must(t, snapshot.Close())
		var left []uint64
		for _, subject := range []string{"a", "b"} {
			must(t, s.ScanSubject(1, subject, 0, func(seq uint64) bool {
				left = append(left, seq)
				return true
			}))
		}
		want := slices.DeleteFunc([]uint64{1, c.middle, last, last + 1}, func(seq uint64) bool { return seq == 0 })
		if !slices.Equal(left, want) {
			t.Errorf("%+v: rows %v are left, want %v", c, left, want)
		}
	}
}

func rangeTombstones(t *testing.T, s *Store) (n uint64) {
	t.Helper()
	levels, err := s.active.db.SSTables(pebble.WithProperties())
	must(t, err)
	for _, table := range slices.Concat(levels...) {
		n += table.Properties.NumRangeDeletions
	}
	return n
}
