package objectstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestAVanishedFolderIsAwaitedForAMinute(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		d := newDirectory(root)
		if err := errors.Join(d.Put(t.Context(), "c/a", nil), os.RemoveAll(filepath.Join(root, "c"))); err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			after      time.Duration
			hasGivenUp bool
		}{{time.Hour, false}, {returnWithin - 1, false}, {1, true}} {
			<-time.After(step.after)
			_, listErr := d.List(t.Context(), "c/")
			putErr := d.Put(t.Context(), "c/b", nil)
			if (listErr == nil) != step.hasGivenUp || (putErr == nil) != step.hasGivenUp {
				t.Errorf("%+v: the listing returned %v, and the write %v", step, listErr, putErr)
			}
		}
	})
}
