package storage

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// A failed manifest update must reach the caller and Config.Fatal, but not Pebble.
func TestFailedManifestUpdate(t *testing.T) {
	t.Parallel()
	steps := map[string]struct {
		prefix string
		op     errorfs.OpKind
	}{
		"create": {"MANIFEST-", errorfs.OpCreate},
		"write":  {"MANIFEST-", errorfs.OpFileWrite},
		"sync":   {"MANIFEST-", errorfs.OpFileSync},
		"marker": {"marker.manifest.", errorfs.OpCreate},
	}
	updates := map[string]func(*testing.T, *Store) error{
		"flush": func(t *testing.T, s *Store) error {
			t.Helper()
			commit(t, s, func(b *Batch) { b.PutStream(1, serialized("s", 100)) })
			return s.Flush()
		},
		"import": func(t *testing.T, s *Store) error {
			t.Helper()
			return s.ImportRows(t.Context(), func(put func(key, value []byte) error) error {
				return put([]byte{prefixMessage, 1}, []byte("row"))
			})
		},
	}
	for name, step := range steps {
		for kind, update := range updates {
			t.Run(kind+"/"+name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { failManifest(t, step.prefix, step.op, update) })
			})
		}
	}
}

func failManifest(t *testing.T, prefix string, op errorfs.OpKind, update func(*testing.T, *Store) error) {
	t.Helper()
	mem := vfs.NewMem()
	var armed atomic.Bool
	cfg := testConfig(errorfs.Wrap(mem, errorfs.InjectorFunc(func(o errorfs.Op) error {
		if o.Kind == op && strings.HasPrefix(mem.PathBase(o.Path), prefix) && armed.Load() {
			return &os.PathError{Op: "use", Path: o.Path, Err: syscall.EIO}
		}
		return nil
	})))
	fatal := make(chan error, 100)
	cfg.Fatal = func(err error) { fatal <- err }
	s, err := Open(cfg) // its first update starts a new manifest
	must(t, err)
	armed.Store(true)

	if err := update(t, s); !errors.Is(err, syscall.EIO) {
		t.Errorf("the update returned %v, want EIO", err)
	}
	if index := s.DurableApplied(); index != 0 {
		t.Errorf("entry %d counts as durable", index)
	}
	_ = s.Close() // it has failed
	if n := len(fatal); n != 1 {
		t.Fatalf("%d fatal errors, want 1", n)
	}
	err = <-fatal
	if _, seen := errors.AsType[*fatalError](err); seen || !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), prefix) {
		t.Errorf("fatal error %q, want EIO of %s that Pebble did not see", err, prefix)
	}

	s = openStore(t, testConfig(mem))
	commit(t, s, func(b *Batch) { b.PutStream(2, serialized("after", 100)) })
	must(t, s.Flush())
}
