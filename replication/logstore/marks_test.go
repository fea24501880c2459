package logstore

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/replication/marks"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

func openMarked(t *testing.T, fs vfs.FS) (*seglog.Log, *Marks) {
	t.Helper()
	log, err := seglog.Open(seglog.Config{FS: fs, Dir: "log", SegmentSize: 64 << 10, SyncPrepare: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	payload, err := ReadSealPayload(log)
	if err != nil {
		t.Fatal(err)
	}
	b, err := LoadMarks("a/1", payload)
	if err != nil {
		t.Fatal(err)
	}
	return log, b
}

func TestMarksAreKeptWithTheLog(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	log, b := openMarked(t, fs)
	if b.Save() || b.Encoded() != nil {
		t.Error("a new replica has marks")
	}
	b.SetVoters([]string{"a/1", "b/1", "c/1"})
	b.Raise("b/1", marks.Mark{Term: 2, Index: 7})
	b.Raise("d/1", marks.Mark{Term: 2, Index: 9}) // no voter: it is not asked for votes
	if err := b.Merge(marks.Append(nil, marks.Vector{"c/1": {Term: 2, Index: 5}, "a/1": {Term: 2, Index: 8}})); err != nil {
		t.Fatal(err)
	}
	want := marks.Vector{"a/1": {Term: 2, Index: 8}, "b/1": {Term: 2, Index: 7}, "c/1": {Term: 2, Index: 5}}
	if diff := cmp.Diff(want, b.vector); diff != "" {
		t.Errorf("marks (-want +got):\n%s", diff)
	}
	if !b.Save() || b.Save() {
		t.Error("changed marks are not saved exactly once")
	}
	if err := b.payload.SetClock([]byte{1, 2, 3}); err != nil {
		t.Fatal(err)
	}
	if err := log.Append([]seglog.Entry{{Index: 1, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	_, again := openMarked(t, fs)
	if diff := cmp.Diff(want, again.vector); diff != "" {
		t.Errorf("after a restart (-want +got):\n%s", diff)
	}
	if !bytes.Equal(again.payload.Clock(), []byte{1, 2, 3}) {
		t.Errorf("the clock is % x", again.payload.Clock())
	}
	again.SetVoters([]string{"b/1", "e/1"})
	delete(want, "c/1")
	if diff := cmp.Diff(want, again.vector); diff != "" {
		t.Errorf("without c (-want +got):\n%s", diff)
	}
	if err := again.Merge([]byte("nonsense")); !errors.Is(err, marks.ErrFormat) {
		t.Errorf("merge of nonsense: %v", err)
	}
}

func TestDecodePayload(t *testing.T) {
	t.Parallel()
	clock, vector := []byte{1, 0, 9}, []byte{1, 0, 1}
	for _, tt := range []struct {
		name              string
		in, clock, vector []byte
		damaged           bool
	}{
		{"nothing", nil, nil, nil, false},
		{"a clock alone, as version 1 wrote it", clock, clock, nil, false},
		{"both", encodePayload(clock, vector), clock, vector, false},
		{"no clock", encodePayload(nil, vector), []byte{}, vector, false},
		{"no marks", encodePayload(clock, nil), clock, []byte{}, false},
		{"cut in the length", []byte{2, 0}, nil, nil, true},
		{"cut in the clock", encodePayload(clock, nil)[:5], nil, nil, true},
	} {
		c, v, err := decodePayload(tt.in)
		if tt.damaged != errors.Is(err, record.ErrFormat) || !bytes.Equal(c, tt.clock) || !bytes.Equal(v, tt.vector) {
			t.Errorf("%s: % x, % x, %v", tt.name, c, v, err)
		}
	}
}

func FuzzDecodePayload(f *testing.F) {
	f.Add([]byte(nil))
	f.Add(encodePayload([]byte{1, 0, 9}, marks.Append(nil, marks.Vector{"a/1": {Term: 1, Index: 2}})))
	f.Fuzz(func(t *testing.T, b []byte) {
		clock, vector, err := decodePayload(b)
		if err == nil && len(b) > 0 && b[0] == payloadVersion && !bytes.Equal(encodePayload(clock, vector), b) {
			t.Errorf("% x is taken apart as % x and % x", b, clock, vector)
		}
	})
}
