package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// TestNothingIsWrittenAfterAFailure: an operation fails once, and the disk is well again. The process takes its time to
// end, and what comes after it finds the state as it was, not what was tried once more.
func TestNothingIsWrittenAfterAFailure(t *testing.T) {
	t.Parallel()
	for name, v := range map[string]struct {
		file string
		op   errorfs.OpKind
	}{
		"write of the manifest": {"MANIFEST-", errorfs.OpFileWrite},
		"sync of the manifest":  {"MANIFEST-", errorfs.OpFileSync},
		"write of a table":      {".sst", errorfs.OpFileWrite},
		"sync of a table":       {".sst", errorfs.OpFileSyncData},
		"new table":             {".sst", errorfs.OpCreate},
	} {
		for _, passed := range []int{0, 1, 5, 6, 7} { // merges are among them
			t.Run(fmt.Sprintf("%s, after %d", name, passed), func(t *testing.T) {
				t.Parallel()
				failedOnce(t, v.file, v.op, passed)
			})
		}
	}
}

func failedOnce(t *testing.T, file string, op errorfs.OpKind, passed int) {
	t.Helper()
	mem := vfs.NewMem()
	synctest.Test(t, func(t *testing.T) {
		var armed atomic.Bool
		var seen atomic.Int64
		fatal := make(chan error, 1)
		cfg := testConfig(errorfs.Wrap(mem, errorfs.InjectorFunc(func(o errorfs.Op) error {
			if !armed.Load() || o.Kind != op || !strings.Contains(o.Path, file) || seen.Add(1) != int64(passed)+1 {
				return nil
			}
			return &os.PathError{Op: "use", Path: o.Path, Err: syscall.EIO}
		})))
		cfg.Fatal = func(err error) {
			select {
			case fatal <- err:
			default:
			}
		}
		s, err := Open(cfg)
		must(t, err)
		for range 3 {
			commit(t, s, func(b *Batch) { b.PutStream(1, serialized("before", 8<<10)) })
			must(t, s.Flush())
		}
		armed.Store(true)
		for err = nil; err == nil; err = s.Flush() {
			b := s.NewBatch()
			b.PutStream(1, serialized("s", 8<<10))
			index := s.Applied().Index + 1
			b.SetApplied(index, 1, record.Fence{Term: 1, Epoch: 1, Ordinal: index}, int64(index))
			_ = b.Commit() // refused once the store has failed
			if seen.Load() > int64(passed)+100 {
				t.Fatal("it goes on")
			}
		}
		if err := <-fatal; !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), file) {
			t.Errorf("it ended by %v, want EIO of %s", err, file)
		}
		synctest.Wait()
		before := contents(t, mem, cfg.Dir)
		<-time.After(time.Minute) // Pebble tries again meanwhile
		if after := contents(t, mem, cfg.Dir); after != before {
			t.Errorf("after the failure there was\n%s, and a minute later\n%s", before, after)
		}
		_ = s.Close() // it has failed
		if after := contents(t, mem, cfg.Dir); after != before {
			t.Errorf("after the failure there was\n%s, and after a close\n%s", before, after)
		}
	})
	s := openStore(t, testConfig(mem))
	for range 10 {
		commit(t, s, func(b *Batch) { b.PutStream(1, serialized("after", 8<<10)) })
		must(t, s.Flush())
	}
	hashOf(t, s)
}

// TestMarkerIsNotSynced: Pebble panics if the directory of a marker it moves cannot be synced. The process is to end for
// the reason there is, whether the sync fails or something else right before it.
func TestMarkerIsNotSynced(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]bool{"the sync fails": false, "something else fails before": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mem := vfs.NewMem()
			var s *Store
			var armed, moved atomic.Bool
			cfg := testConfig(errorfs.Wrap(mem, errorfs.InjectorFunc(func(o errorfs.Op) error {
				switch base := mem.PathBase(o.Path); {
				case !armed.Load():
				case o.Kind == errorfs.OpCreate && strings.HasPrefix(base, "marker.manifest"):
					moved.Store(true)
					if before {
						s.reportFatal(syscall.EIO)
					}
				case o.Kind == errorfs.OpFileSync && strings.HasPrefix(base, "db-") && moved.Load() && !before:
					return &os.PathError{Op: "sync", Path: o.Path, Err: syscall.EIO}
				}
				return nil
			})))
			fatal := make(chan error, 10)
			cfg.Fatal = func(err error) { fatal <- err }
			s, err := Open(cfg)
			must(t, err)
			armed.Store(true)
			for i := uint64(1); err == nil; i++ { // until there is a new manifest
				b := s.NewBatch()
				b.PutStream(record.StreamID(i), serialized("s", 8<<10))
				b.SetApplied(i, 1, record.Fence{Term: 1, Epoch: 1, Ordinal: i}, int64(i))
				err = errors.Join(b.Commit(), s.Flush())
			}
			if !moved.Load() || !errors.Is(err, syscall.EIO) {
				t.Errorf("it ended by %v, a marker was moved: %t", err, moved.Load())
			}
			if err := <-fatal; !errors.Is(err, syscall.EIO) {
				t.Errorf("the process was to end by %v", err)
			}
			if s.DurableApplied() != 0 {
				t.Error("a flush counts that is not on disk")
			}
			_ = s.Close() // it has failed
			s = openStore(t, testConfig(mem))
			hashOf(t, s)
		})
	}
}

// TestTablesAreNotReadForEver: a table that cannot be opened any more is one that Pebble wants for its statistics, again
// at once each time. The failure has been told, and time must pass for the process to end.
func TestTablesAreNotReadForEver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		s := openStore(t, testConfig(mem))
		for range 2 {
			commit(t, s, func(b *Batch) { b.PutStream(1, serialized("before", 8<<10)) })
			must(t, s.Flush())
		}
		must(t, s.Close())
		tables := slices.DeleteFunc(strings.Fields(contents(t, mem, s.cfg.Dir)), func(w string) bool {
			return !strings.HasSuffix(w, ".sst:")
		})
		older := strings.TrimSuffix(tables[0], ":") // the start itself finds what it wants in the newer one
		var opens atomic.Int64
		cfg := testConfig(errorfs.Wrap(mem, errorfs.InjectorFunc(func(o errorfs.Op) error {
			if o.Kind != errorfs.OpOpen || o.Path != older {
				return nil
			}
			opens.Add(1)
			return &os.PathError{Op: "open", Path: o.Path, Err: syscall.EIO}
		})))
		fatal := make(chan error, 1)
		cfg.Fatal = func(err error) {
			select {
			case fatal <- err:
			default:
			}
		}
		s, err := Open(cfg)
		must(t, err)
		if err := <-fatal; !errors.Is(err, syscall.EIO) {
			t.Errorf("it ended by %v, want EIO", err)
		}
		<-time.After(time.Second)
		if n := opens.Load(); n > int64(2*time.Second/failureDelay) {
			t.Errorf("%d opens in a second", n)
		}
		_ = s.Close() // it has failed
	})
}

// contents is every file below a directory, and a checksum of its content.
func contents(t *testing.T, fs vfs.FS, dir string) string {
	t.Helper()
	names, err := fs.List(dir)
	must(t, err)
	slices.Sort(names)
	var out strings.Builder
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		st, err := fs.Stat(path)
		must(t, err)
		if st.IsDir() {
			out.WriteString(contents(t, fs, path))
			continue
		}
		b, err := ReadFile(fs, path)
		must(t, err)
		fmt.Fprintf(&out, "%s: %d bytes, %x\n", path, len(b), crc32.ChecksumIEEE(b))
	}
	return out.String()
}
