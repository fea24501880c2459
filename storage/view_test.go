package storage

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// withTombstones returns a store whose stream 1 has only the first and the last of n messages left.
func withTombstones(t *testing.T, n uint64) *Store {
	t.Helper()
	s := openStore(t, Config{FS: vfs.NewMem(), Dir: testDir, MemTableSize: 4 << 20})
	commit(t, s, func(b *Batch) {
		for seq := uint64(1); seq <= n; seq++ {
			subject := fmt.Sprintf("s.%04d", seq)
			if seq == 1 || seq == n {
				must(t, b.PutMessage(1, seq, serialized("s.a", 1)))
				b.PutSubjectStat(1, subject, record.SubjectStat{Count: 1})
				continue
			}
			b.DeleteMessage(1, seq)
			b.DeleteSubject(1, "s.a", seq)
			b.DeleteSubjectStat(1, subject)
		}
	})
	return s
}

func TestLimitedViewStopsAmongTombstones(t *testing.T) {
	t.Parallel()
	const n, limit = 1000, 100
	s := withTombstones(t, n)
	for name, scan := range map[string]func(v record.View, after *record.LimitError, found func() bool) error{
		"messages": func(v record.View, after *record.LimitError, found func() bool) error {
			return v.ScanKeys(1, after.Seq+1, func(uint64) bool { return found() })
		},
		"counters": func(v record.View, after *record.LimitError, found func() bool) error {
			return v.Subjects(1, "", after.Subject, func(string, record.SubjectStat) bool { return found() })
		},
		"index": func(v record.View, after *record.LimitError, found func() bool) error {
			return v.SubjectRows(1, after.Subject, after.Seq+1, n+1, func(string, uint64) bool { return found() })
		},
	} {
		rows, steps := 0, 0
		for at, more := new(record.LimitError), true; more && steps <= n; steps++ {
			v, err := s.ReadLimited(limit)
			must(t, err)
			err = scan(v, at, func() bool { rows++; return true })
			more = errors.As(err, &at)
			if !more {
				must(t, err)
			}
			if v.Used() > limit {
				t.Errorf("%s: a step passed %d rows", name, v.Used())
			}
			must(t, v.Close())
		}
		if rows != 2 || steps < n/limit || steps > 2*n/limit {
			t.Errorf("%s: %d rows in %d steps", name, rows, steps)
		}
	}
	v, err := s.ReadLimited(limit)
	must(t, err)
	if _, _, err := v.PrevBySubject(1, "s.a", 1, n-1); !errors.As(err, new(*record.LimitError)) {
		t.Errorf("a backward search passed %d rows: %v", v.Used(), err)
	}
	must(t, v.Close())
}

func TestSnapshotViewKeepsItsStateUntilCanceled(t *testing.T) {
	t.Parallel()
	s := withTombstones(t, 2*yieldEvery)
	cancel := make(chan struct{})
	v, err := s.ReadSnapshot(cancel)
	must(t, err)
	defer func() { must(t, v.Close()) }()
	commit(t, s, func(b *Batch) { b.DeleteStream(1) })
	rows := 0
	count := func(uint64) bool { rows++; return true }
	if must(t, v.ScanKeys(1, 1, count)); rows != 2 {
		t.Errorf("%d rows, want 2", rows)
	}
	close(cancel)
	if err := v.ScanKeys(1, 1, count); !errors.Is(err, record.ErrClosed) {
		t.Errorf("after cancellation: %v", err)
	}
}
