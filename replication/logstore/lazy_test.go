package logstore

import (
	"bytes"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"
)

// newLazyBench returns a log of six entries on disk, of which the second is small and the last is not applied.
func newLazyBench(t *testing.T) (*logBench, *Lazy, []*raft.Log) {
	t.Helper()
	b, stored := newLogBench(t), entries(1, 6, 1)
	for _, e := range stored {
		if e.Index != 2 {
			e.Data = bytes.Repeat(e.Data, 2*lazyBytes)
		}
	}
	b.store(stored...)
	b.crash()
	b.reached = 5
	return b, &Lazy{Store: b.Store}, stored
}

func readAll(t *testing.T, z *Lazy) (read []*raft.Log, placeholders []uint64) {
	t.Helper()
	for i := uint64(1); i <= 6; i++ {
		var l raft.Log
		if err := z.GetLog(i, &l); err != nil || l.Index != i || l.Term != 1 {
			t.Fatalf("entry %d has index %d and term %d: %v", i, l.Index, l.Term, err)
		}
		read = append(read, &l)
		if len(l.Data) == 0 {
			placeholders = append(placeholders, i)
		}
	}
	return read, placeholders
}

func TestOnlyLargeAppliedEntriesBecomePlaceholders(t *testing.T) {
	t.Parallel()
	_, z, _ := newLazyBench(t)
	if _, got := readAll(t, z); got != nil {
		t.Errorf("entries %v are placeholders while Raft starts", got)
	}
	z.Start()
	if _, got := readAll(t, z); !cmp.Equal(got, []uint64{1, 3, 4, 5}) {
		t.Errorf("entries %v are placeholders, want 1, 3, 4 and 5", got)
	}
}

func TestLoadReturnsNoPlaceholder(t *testing.T) {
	t.Parallel()
	_, z, stored := newLazyBench(t)
	z.Start()
	for limit, want := range map[int]int{1: 2, 3 * lazyBytes: 3, 1 << 20: 6} {
		read, _ := readAll(t, z)
		got, err := z.Load(read, limit)
		if err != nil || !cmp.Equal(got, stored[:want]) {
			t.Errorf("limit %d: got %d entries, want the first %d as stored: %v", limit, len(got), want, err)
		}
	}
}

func TestLoadFailsAfterACompaction(t *testing.T) {
	t.Parallel()
	b, z, _ := newLazyBench(t)
	z.Start()
	read, _ := readAll(t, z)
	if err := b.log.TruncatePrefix(2); err != nil {
		t.Fatal(err)
	}
	if _, err := z.Load(read, 1<<20); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("got %v, want %v", err, raft.ErrLogNotFound)
	}
}
