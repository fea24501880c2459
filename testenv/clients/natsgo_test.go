package clients

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

func TestNatsGo(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, c cluster) {
		t.Run("competing updates lose no increment", func(t *testing.T) { testCompareAndSet(t, c) })
		t.Run("concurrent uploads stay apart", func(t *testing.T) { testConcurrentUploads(t, c) })
		t.Run("buckets survive a kill of the leader", func(t *testing.T) { testLeaderKill(t, c) })
	})
}

func testCompareAndSet(t *testing.T, c cluster) {
	const writers, increments = 3, 10
	ctx := bounded(t)
	kv, err := connect(t, c.url).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "counter", History: 64})
	check(t, err)
	watcher, err := kv.Watch(ctx, "n", jetstream.UpdatesOnly())
	check(t, err)
	_, err = kv.Create(ctx, "n", []byte("0"))
	check(t, err)

	var g errgroup.Group
	for i := range writers {
		own, err := connect(t, c.Nodes[i%len(c.Nodes)].Client).KeyValue(ctx, "counter")
		check(t, err)
		g.Go(func() error { return increment(ctx, own, increments) })
	}
	check(t, g.Wait())

	history, err := kv.History(ctx, "n")
	check(t, err)
	if len(history) != writers*increments+1 {
		t.Fatalf("the history has %d entries, want %d", len(history), writers*increments+1)
	}
	for i, stored := range history {
		watched := receive(t, watcher.Updates())
		if want := strconv.Itoa(i); string(stored.Value()) != want || string(watched.Value()) != want {
			t.Fatalf("entry %d is %q in the history and %q in the watch", i, stored.Value(), watched.Value())
		}
	}
}

func increment(ctx context.Context, kv jetstream.KeyValue, times int) error {
	for times > 0 {
		entry, err := kv.Get(ctx, "n")
		if err != nil {
			return err
		}
		n, err := strconv.Atoi(string(entry.Value()))
		if err != nil {
			return err
		}
		_, err = kv.Update(ctx, "n", []byte(strconv.Itoa(n+1)), entry.Revision())
		if err == nil {
			times--
		} else if !errors.Is(err, jetstream.ErrKeyRevisionMismatch) {
			return err
		}
	}
	return nil
}

// content returns incompressible data that depends on the name.
func content(name string, size int) io.Reader {
	return io.LimitReader(rand.NewChaCha8(sha256.Sum256([]byte(name))), int64(size))
}

// download checks that an object has the content of its name.
func download(ctx context.Context, store jetstream.ObjectStore, name string, size int) error {
	object, err := store.Get(ctx, name)
	if err != nil {
		return err
	}
	defer object.Close()
	got, want := sha256.New(), sha256.New()
	n, err := io.Copy(got, object)
	if err != nil {
		return fmt.Errorf("reading %s, after %d bytes: %w", name, n, err)
	}
	if _, err := io.Copy(want, content(name, size)); err != nil || bytes.Equal(got.Sum(nil), want.Sum(nil)) {
		return err
	}
	return fmt.Errorf("%s has other content than was uploaded (%d bytes, want %d)", name, n, size)
}

func testConcurrentUploads(t *testing.T, c cluster) {
	const uploads = 3
	ctx, size := bounded(t), objectBytes()/2
	store, err := connect(t, c.url).CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "uploads"})
	check(t, err)
	var g errgroup.Group
	for i := range uploads {
		own, err := connect(t, c.Nodes[i%len(c.Nodes)].Client).ObjectStore(ctx, "uploads")
		check(t, err)
		g.Go(func() error {
			name := strconv.Itoa(i)
			if _, err := own.Put(ctx, jetstream.ObjectMeta{Name: name}, content(name, size)); err != nil {
				return err
			}
			return download(ctx, store, name, size)
		})
	}
	check(t, g.Wait())

	for i := range uploads {
		check(t, store.Delete(ctx, strconv.Itoa(i)))
	}
	status, err := store.Status(ctx)
	check(t, err)
	if status.Size() > 4096 {
		t.Errorf("the bucket holds %d bytes after its objects were deleted", status.Size())
	}
}

// A single node is restarted after the kill. In a cluster the other two continue.
func testLeaderKill(t *testing.T, c cluster) {
	ctx := bounded(t)
	leader, err := c.Leader(ctx, streamGroup)
	check(t, err)
	js := connect(t, c.url)
	store, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "files"})
	check(t, err)
	_, err = store.Put(ctx, jetstream.ObjectMeta{Name: "file"}, content("file", objectBytes()))
	check(t, err)
	kv, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "sessions", LimitMarkerTTL: time.Hour})
	check(t, err)
	revision, err := kv.Create(ctx, "kept", []byte("1"))
	check(t, err)
	_, err = kv.Create(ctx, "expiring", []byte("1"), jetstream.KeyTTL(time.Second))
	check(t, err)
	watcher, err := kv.Watch(ctx, "kept", jetstream.UpdatesOnly())
	check(t, err)

	check(t, leader.Kill())
	if len(c.Nodes) == 1 {
		check(t, leader.Start())
	}
	check(t, process.Until(ctx, func() error {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := kv.Get(attempt, "expiring"); !errors.Is(err, jetstream.ErrKeyNotFound) {
			return fmt.Errorf("the key has not expired (get: %s)", fmt.Sprint(err))
		}
		return nil
	}))
	_, err = kv.Update(ctx, "kept", []byte("2"), revision)
	check(t, err)
	if got := receive(t, watcher.Updates()); string(got.Value()) != "2" {
		t.Errorf("the watcher received %q, want the update after the kill", got.Value())
	}
	check(t, download(ctx, store, "file", objectBytes()))
}
