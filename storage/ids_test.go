package storage

import (
	"slices"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func listIDs(t *testing.T, s *Store, stream record.StreamID) (ids []string) {
	t.Helper()
	must(t, s.IDs(stream, func(id string) bool {
		ids = append(ids, id)
		return true
	}))
	return ids
}

func TestIDIsFoundInTheFirstGenerationThatHasIt(t *testing.T) {
	t.Parallel()
	s := openStore(t, Config{FS: vfs.NewMem(), Dir: testDir})
	commit(t, s, func(b *Batch) {
		b.PutID(1, 1, record.DedupRow{ID: "old", Seq: 1, Time: -10})
		b.PutID(1, 1, record.DedupRow{ID: "both", Seq: 2, Time: 20})
		b.PutID(1, 3, record.DedupRow{ID: "both", Seq: 3, Time: 30})
		b.PutID(1, 3, record.DedupRow{ID: "new\x00", Seq: 4, Time: 40})
		b.PutID(2, 3, record.DedupRow{ID: "other", Seq: 5, Time: 50})
	})
	for _, place := range []string{"memtable", "last level"} {
		for _, want := range []record.DedupRow{{ID: "old", Seq: 1, Time: -10}, {ID: "both", Seq: 3, Time: 30}, {ID: "new\x00", Seq: 4, Time: 40}, {ID: "new"}, {ID: "other"}} {
			if seq, at, err := s.FindID(1, []uint64{9, 3, 1}, want.ID); err != nil || seq != want.Seq || at != want.Time {
				t.Errorf("%s: found %d at %d, %v, want %+v", place, seq, at, err, want)
			}
		}
		must(t, s.active.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	}
}

func TestIDsAreDeletedWithTheirGenerationOrStream(t *testing.T) {
	t.Parallel()
	for size, tombstones := range map[int]uint64{fewIDs / 2: 0, 2 * fewIDs: 1} {
		s := openStore(t, Config{FS: vfs.NewMem(), Dir: testDir})
		commit(t, s, func(b *Batch) {
			for i := range size {
				b.PutID(1, 1, record.DedupRow{ID: strconv.Itoa(i), Seq: 1})
			}
			b.PutID(1, 2, record.DedupRow{ID: "next", Seq: 2})
			b.PutIDIndex(1, []byte("index"))
			b.PutID(2, 1, record.DedupRow{ID: "other", Seq: 1})
		})
		commit(t, s, func(b *Batch) { b.DeleteIDs(1, 1) })
		seq, _, err := s.FindID(1, []uint64{2, 1}, "7")
		must(t, err)
		if got := listIDs(t, s, 1); seq != 0 || !slices.Equal(got, []string{"next"}) {
			t.Errorf("%d IDs: found message %d, and %d IDs are left", size, seq, len(got))
		}
		if index, err := s.IDIndex(1); err != nil || string(index) != "index" {
			t.Errorf("the index is %q, %v", index, err)
		}
		must(t, s.Flush())
		if got := rangeTombstones(t, s); got != tombstones {
			t.Errorf("%d IDs took %d range tombstones, want %d", size, got, tombstones)
		}
		commit(t, s, func(b *Batch) { b.DeleteStream(1) })
		if index, err := s.IDIndex(1); err != nil || index != nil || len(listIDs(t, s, 1)) != 0 || len(listIDs(t, s, 2)) != 1 {
			t.Errorf("after deleting stream 1: index %q, %v, IDs %q and %q", index, err, listIDs(t, s, 1), listIDs(t, s, 2))
		}
	}
}
