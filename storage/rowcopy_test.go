package storage

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// putRows puts one random row of every kind that a stream can have.
func putRows(b *Batch, rng *rand.Rand, id record.StreamID, seq uint64) {
	n, name := 1+rng.Uint64N(seq), fmt.Sprint("k", rng.IntN(20))
	_ = b.PutMessage(id, seq, serialized(name, rng.IntN(100)))
	b.PutStream(id, []byte(name))
	b.PutStreamState(id, &record.StreamState{LastSeq: seq})
	b.PutSubjectStat(id, name, record.SubjectStat{Count: n})
	b.PutDedup(id, name, n, int64(n))
	b.PutID(id, n%3, record.DedupRow{ID: name, Seq: n})
	b.PutIDIndex(id, []byte(name))
	b.PutDue(n, id, n%4, 1)
	b.PutConsumer(id, record.ConsumerID(n%3), []byte(name))
	b.PutPending(id, record.ConsumerID(n%3), &record.Pending{Seq: n})
	b.PutJobRow(id, []byte(name), []byte{byte(n)})
	b.PutTimer(id, record.Timer{At: int64(n), Seq: n})
	b.PutSweep(id, uint8(n%3), []byte(name))
}

// changeRows is putRows and one random deletion.
func changeRows(b *Batch, rng *rand.Rand, id record.StreamID, seq uint64) {
	putRows(b, rng, id, seq)
	switch n, name := 1+rng.Uint64N(seq), fmt.Sprint("k", rng.IntN(20)); rng.IntN(12) {
	case 0:
		b.DeleteMessages(id, n, min(n+20, seq))
	case 1:
		b.DeleteJobRows(id, []byte("k1"), []byte(name))
	case 2:
		b.DeleteConsumer(id, record.ConsumerID(n%3))
	case 3:
		b.DeleteTimers(id)
	case 4:
		b.DeleteIDs(id, n%3)
	case 5:
		b.DeleteDue(n, id, n%4)
	default:
		b.DeleteMessage(id, max(seq, 3)-rng.Uint64N(3))
	}
}

func rowsOf(t *testing.T, s *Store, keep func(record.StreamID) bool) map[string]string {
	t.Helper()
	rows := make(map[string]string)
	must(t, s.ExportRows(func(key, value []byte) error {
		if keep(rowStream(key)) {
			rows[string(key)] = string(value)
		}
		return nil
	}))
	return rows
}

// A new kind of row must be one that moves with its stream, or be named here as one that stays.
func TestEveryKindOfRowMovesOrStays(t *testing.T) {
	t.Parallel()
	const stays = string(prefixStore) + string(prefixMetaRow)
	s := openStore(t, testConfig(vfs.NewMem()))
	commit(t, s, func(b *Batch) { putRows(b, newRNG(1), 7, 1) })
	c := s.CopyRows([]record.StreamID{7}, math.MaxInt)
	defer c.Close()
	rows, more, err := c.Next(math.MaxInt)
	must(t, err)
	heads, err := c.Heads()
	must(t, err)
	copied := make(map[byte]bool)
	must(t, record.EachRowChange(append(rows, heads...), func(c record.RowChange) error {
		copied[c.Key[0]] = true
		return nil
	}))
	for _, prefix := range []byte(prefixOrder) {
		if more || copied[prefix] == (strings.IndexByte(stays, prefix) >= 0) {
			t.Errorf("rows with the prefix %c: copied %v; see rowStream and putRows", prefix, copied[prefix])
		}
	}
}

func TestCopyFollowsChanges(t *testing.T) {
	t.Parallel()
	for seed := range uint64(thinned(12)) {
		rng, moving := newRNG(seed), []record.StreamID{2, 255}
		source, target := openStore(t, testConfig(vfs.NewMem())), openStore(t, testConfig(vfs.NewMem()))
		var seq uint64
		change := func() {
			seq++
			commit(t, source, func(b *Batch) {
				for _, id := range []record.StreamID{1, 2, 3, 255, 256} {
					changeRows(b, rng, id, seq)
				}
			})
		}
		apply := func(rows []byte) { // as a follower does, which is read now and then
			b := target.NewBatch()
			must(t, record.EachRowChange(rows, b.ApplyRow))
			b.SetApplied(target.Applied().Index+1, 1, record.Fence{}, 0)
			if must(t, b.CommitDeferred()); rng.IntN(2) == 0 {
				_, _ = target.IDIndex(1)
			}
		}
		for range 30 {
			change()
		}
		c := source.CopyRows(moving, math.MaxInt)
		for more, left := true, 0; more || left > 0; {
			var page []byte
			var err error
			if rng.IntN(3) == 0 || !more {
				page, left, err = c.Changes(1 + rng.IntN(3000))
			} else {
				change()
				page, more, err = c.Next(200)
				left++
			}
			must(t, err)
			apply(page)
		}
		if _, err := target.Stream(2); !errors.Is(err, record.ErrNotFound) {
			t.Fatalf("an incomplete copy is listed: %v", err)
		}
		heads, err := c.Heads()
		must(t, err)
		apply(heads)
		c.Close()
		want := rowsOf(t, source, func(id record.StreamID) bool { return id == 2 || id == 255 })
		if diff := cmp.Diff(want, rowsOf(t, target, func(record.StreamID) bool { return true })); diff != "" {
			t.Fatalf("seed %d (-source +target):\n%s", seed, diff)
		}
	}
}

// A message may be copied once as a row and once as a change. A follower must still write its tombstone.
func TestCopiedMessageIsDeletedOnAFollower(t *testing.T) {
	t.Parallel()
	s := openStore(t, testConfig(vfs.NewMem()))
	put := record.RowChange{Op: record.RowPut, Key: messageKey(nil, 1, 1), Value: serialized("a", 1)}
	commit(t, s, func(b *Batch) { must(t, b.ApplyRow(put)) })
	b := s.NewBatch()
	must(t, errors.Join(b.ApplyRow(put), b.ApplyRow(record.RowChange{Op: record.RowDelete, Key: put.Key})))
	b.SetApplied(2, 1, record.Fence{}, 0)
	must(t, b.CommitDeferred())
	if _, err := s.Message(1, 1); !errors.Is(err, record.ErrNotFound) {
		t.Fatalf("the deleted message is still there: %v", err)
	}
}

func TestCopyFailsBeyondItsLimit(t *testing.T) {
	t.Parallel()
	s := openStore(t, testConfig(vfs.NewMem()))
	c := s.CopyRows([]record.StreamID{1}, 1000)
	defer c.Close()
	commit(t, s, func(b *Batch) { must(t, b.PutMessage(1, 1, serialized("a", 1000))) })
	if _, _, err := c.Changes(1); err == nil {
		t.Fatal("no error")
	}
}

func TestRowChangesStayWithinAStream(t *testing.T) {
	t.Parallel()
	b := openStore(t, testConfig(vfs.NewMem())).NewBatch()
	for _, c := range []record.RowChange{
		{Op: record.RowPut},
		{Op: record.RowPut, Key: storeKey(nil, rowApplied)},
		{Op: record.RowDelete, Key: sweepKey(nil, 0, 7)},
		{Op: record.RowDeleteRange, Key: messageKey(nil, 1, 1), Value: messageKey(nil, 2, 1)},
		{Op: record.RowDeleteRange, Key: dueKey(nil, 0, 1, 0), Value: dueKey(nil, 1, 1, 0)},
	} {
		if err := b.ApplyRow(c); !errors.Is(err, record.ErrFormat) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
