package storage

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func numberKey(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }

// jobNumbers reads the job rows of a stream in steps of 100 rows.
func jobNumbers(t *testing.T, s *Store, id record.StreamID) (numbers []int, steps int) {
	t.Helper()
	for from := numberKey(0); from != nil; steps++ {
		var err error
		from, err = s.JobRows(id, from, []byte{0xff}, 100, func(key, _ []byte) bool {
			numbers = append(numbers, int(binary.BigEndian.Uint32(key)))
			return true
		})
		must(t, err)
	}
	return slices.Compact(numbers), steps
}

func TestJobRowsAreReadInBoundedStepsAndGoWithTheirStream(t *testing.T) {
	t.Parallel()
	s := openStore(t, Config{FS: vfs.NewMem(), Dir: testDir})
	commit(t, s, func(b *Batch) {
		for n := range 1000 {
			b.PutJobRow(1, numberKey(n), []byte("one"))
		}
		b.PutJobRow(2, numberKey(5), []byte("two"))
	})
	commit(t, s, func(b *Batch) {
		for n := 1; n < 900; n++ {
			b.DeleteJobRow(1, numberKey(n))
		}
		b.DeleteJobRows(1, numberKey(901), numberKey(999))
		b.PutJobRow(1, numberKey(950), nil)
	})
	if got, steps := jobNumbers(t, s, 1); !slices.Equal(got, []int{0, 900, 950, 999}) || steps < 9 {
		t.Errorf("rows %v in %d steps", got, steps)
	}
	commit(t, s, func(b *Batch) { b.DeleteStream(1) })
	if got, _ := jobNumbers(t, s, 1); len(got) > 0 {
		t.Errorf("rows %v of a deleted stream", got)
	}
	if value, ok, err := s.JobRow(2, numberKey(5)); string(value) != "two" || !ok || err != nil {
		t.Errorf("the row of another stream is %q, %v, %v", value, ok, err)
	}
}

func TestReclaimFreesTheRowsOfFinishedJobs(t *testing.T) {
	t.Parallel()
	s := openStore(t, Config{FS: vfs.NewMem(), Dir: testDir, MemTableSize: 16 << 20})
	commit(t, s, func(b *Batch) {
		for n := range 100 {
			b.PutJobRow(1, numberKey(n), noise(newRNG(uint64(n)), reclaimMessage))
		}
	})
	must(t, s.Flush())
	commit(t, s, func(b *Batch) {
		for n := range 100 {
			b.DeleteJobRow(1, numberKey(n))
		}
	})
	flushAmongOthers(t, s)
	must(t, s.Reclaim(t.Context()))
	if got := tableBytes(s); got > 10*reclaimMessage {
		t.Errorf("%d bytes of tables are left", got)
	}
}

func TestReclaimFreesTheMiddleOfALargeQueue(t *testing.T) {
	t.Parallel()
	s := openStore(t, Config{FS: vfs.NewMem(), Dir: testDir, MemTableSize: 16 << 20})
	const stored, live = 400, 100 * reclaimMessage
	putNoise(t, s, 1, stored)
	must(t, s.Flush())
	commit(t, s, func(b *Batch) {
		b.PutStreamState(1, &record.StreamState{FirstSeq: 1, LastSeq: stored, Messages: 100, Bytes: live})
		for seq := uint64(51); seq <= stored-50; seq++ {
			b.DeleteMessage(1, seq)
		}
	})
	flushAmongOthers(t, s)
	edges, err := s.streamBoundaries(prefixMessage)
	must(t, err)
	must(t, reclaimer{db: s.active.db, minFreed: reclaimMessage, maxLive: live / 2}.compactBetween(t.Context(), edges))
	if got := tableBytes(s); got > live+10*reclaimMessage {
		t.Errorf("%d bytes of tables for messages of %d", got, live)
	}
}
