package offline

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The corrupt block is next to the gap of the latest restore, and another gap follows.
func TestSalvagePassesOverLongGaps(t *testing.T) {
	t.Parallel()
	const perRun, gap = 200, 1 << 40
	dir, out := t.TempDir(), t.TempDir()
	state := filepath.Join(dir, "groups", "1", "state")
	s, err := storage.Open(storage.Config{Dir: state})
	if err != nil {
		t.Fatal(err)
	}
	b := s.NewBatch()
	b.PutStream(7, fmt.Appendf(nil, `{"skipped":{"first":%d,"last":%d}}`, perRun+1, gap))
	b.PutStreamState(7, &record.StreamState{FirstSeq: 1, LastSeq: 2*gap + perRun, Messages: 3 * perRun})
	var target []byte
	for i := range uint64(3 * perRun) {
		m := record.Message{Seq: i/perRun*gap + i%perRun + 1, Time: 1, Subject: "s", Payload: make([]byte, 1000)}
		_, err := rand.Read(m.Payload) // so that it is stored uncompressed
		if err := errors.Join(err, b.PutMessage(7, m.Seq, record.AppendMessage(nil, &m))); err != nil {
			t.Fatal(err)
		}
		if m.Seq == gap+1 {
			target = m.Payload[500:516]
		}
	}
	b.SetApplied(10, 1, record.Fence{Term: 1, Epoch: 1, Ordinal: 1}, 1)
	if err := errors.Join(b.Commit(), s.PublishLocal(storage.SnapshotMeta{Index: 10, Term: 1}), s.Close()); err != nil {
		t.Fatal(err)
	}
	tables, err := filepath.Glob(filepath.Join(state, "db-1", "*.sst"))
	if err != nil {
		t.Fatal(err)
	}
	table := slices.MaxFunc(tables, func(a, b string) int { return int(size(t, a) - size(t, b)) })
	raw, err := os.ReadFile(table)
	at := bytes.Index(raw, target)
	if err != nil || at < 0 {
		t.Fatalf("the payload is at %d: %v", at, err)
	}
	raw[at] ^= 4
	if err := os.WriteFile(table, raw, 0o600); err != nil {
		t.Fatal(err)
	}

	if code, stdout, stderr := try(t, &SalvageCmd{Dir: dir, Out: out}); code != shell.ExitCorrupt {
		t.Fatalf("%d %s %s", code, stdout, stderr)
	}
	got := reported(t, out).Sources[0].Streams[0]
	var lost uint64
	for _, u := range got.Unreadable {
		lost += u[1] - u[0] + 1
	}
	if lost == 0 || lost > perRun || got.Messages+lost != 3*perRun {
		t.Errorf("%d copied of %d, and unreadable: %v", got.Messages, 3*perRun, got.Unreadable)
	}
}
