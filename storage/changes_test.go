package storage

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestChangedStreamsAreReportedOnce(t *testing.T) {
	t.Parallel()
	s := openStore(t, testConfig(vfs.NewMem()))
	want := func(wantKnown bool, want ...record.StreamID) {
		t.Helper()
		ids, known := s.TakeChangedStreams()
		slices.Sort(ids)
		if known != wantKnown || !slices.Equal(ids, want) {
			t.Fatalf("changed %v, known %v; want %v, %v", ids, known, want, wantKnown)
		}
	}
	commit(t, s, func(b *Batch) { b.PutStream(3, []byte("c")) })
	want(false)
	commit(t, s, func(b *Batch) {
		b.PutStream(1, []byte("a"))
		b.PutStreamState(2, &record.StreamState{Bytes: 1})
		b.DeleteStream(3)
		b.PutConsumer(4, 1, []byte("d"))
	})
	want(true, 1, 2, 3)
	want(true)
}
