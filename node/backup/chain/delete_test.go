package chain

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

// A lockingStore rejects the deletion of every key with "locked" in it.
type lockingStore struct {
	objectstore.Store
	isExpired func(key string) bool
}

func (*lockingStore) Delete(_ context.Context, key string) error {
	if strings.Contains(key, "locked") {
		return objectstore.ErrKept
	}
	return nil
}

func (s *lockingStore) DeleteVersions(_ context.Context, _ string, isExpired func(string) bool) error {
	s.isExpired = isExpired
	return nil
}

func TestDeletingContinuesPastLockedObjects(t *testing.T) {
	t.Parallel()
	var keys []string
	for range 3 * parallelDeletes {
		keys = append(keys, "c/v1/log/locked")
	}
	keys = append(keys, "c/v1/base/free")
	deleted, err := New(new(lockingStore)).emptyCatalog("c").deleteObjects(t.Context(), keys, time.Time{})
	if deleted != 1 || !errors.Is(err, objectstore.ErrKept) || !strings.Contains(err.Error(), "24 expired objects remain") {
		t.Errorf("deleted %d objects: %v", deleted, err)
	}
}

func TestOnlyTheVersionsOfExpiredObjectsAreDeleted(t *testing.T) {
	t.Parallel()
	at := func(hour int) time.Time { return time.Date(2027, 1, 4, hour, 0, 0, 0, time.UTC) }
	keyAt := func(hour int) string { return "c/v1/log/" + at(hour).Format(keyTime) + "-id" }
	for _, hours := range []struct{ horizon, oldestSegment int }{{5, 9}, {9, 5}} {
		store := new(lockingStore)
		catalog := New(store).emptyCatalog("c")
		catalog.links["pruned"] = &Link{Time: at(1), key: keyAt(1)}
		catalog.links["kept"] = &Link{Time: at(hours.oldestSegment), key: keyAt(hours.oldestSegment)}
		if _, err := catalog.deleteObjects(t.Context(), []string{keyAt(1), keyAt(12)}, at(hours.horizon)); err != nil {
			t.Fatal(err)
		}
		for key, want := range map[string]bool{
			keyAt(1): true, keyAt(4): true, keyAt(12): true, keyAt(5): false, keyAt(7): false, "c/notes.txt": false,
		} {
			if store.isExpired(key) != want {
				t.Errorf("with %+v, %s is expired: %v", hours, key, !want)
			}
		}
	}
}
