package chain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

const parallelDeletes = 8

// deleteObjects deletes objects of the catalog with their versions, and returns how many it has deleted. It continues past
// an object that the storage keeps, and then returns an error that wraps objectstore.ErrKept.
//
// It also deletes the versions that earlier deletions have left, if their objects are older than horizon and than every
// remaining segment. The versions of later objects stay, because they can undo somebody's mistake.
func (c *Catalog) deleteObjects(ctx context.Context, keys []string, horizon time.Time) (int, error) {
	deleted, err := c.archive.deleteUnlocked(ctx, keys)
	if err != nil && !errors.Is(err, objectstore.ErrKept) {
		return len(deleted), err
	}
	for _, link := range c.links {
		if !deleted[link.key] && link.Time.Before(horizon) {
			horizon = link.Time
		}
	}
	isExpired := func(key string) bool {
		stamp, _, _ := strings.Cut(path.Base(key), "-")
		at, err := time.Parse(keyTime, stamp)
		return deleted[key] || (err == nil && at.Before(horizon))
	}
	return len(deleted), cmp.Or(c.archive.store.DeleteVersions(ctx, c.Cluster+"/", isExpired), err)
}

// deleteUnlocked starts the deletions in the order of keys, and returns the set of those that have succeeded.
func (a *Archive) deleteUnlocked(ctx context.Context, keys []string) (map[string]bool, error) {
	var mu sync.Mutex
	var kept error
	deleted := make(map[string]bool)
	deletes, running := errgroup.WithContext(ctx)
	deletes.SetLimit(parallelDeletes)
	for _, key := range keys {
		if running.Err() != nil {
			break
		}
		deletes.Go(func() error {
			err := a.store.Delete(running, key)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				deleted[key] = true
			case errors.Is(err, objectstore.ErrKept):
				kept = err
			default:
				return err
			}
			return nil
		})
	}
	if err := cmp.Or(deletes.Wait(), ctx.Err()); err != nil || kept == nil {
		return deleted, err
	}
	return deleted, fmt.Errorf("%d expired objects remain: %w", len(keys)-len(deleted), kept)
}
