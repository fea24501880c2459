package chain

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

// A replay reads at most this far ahead. Most segments are small, so their number hides the latency of the storage.
const (
	objectsAhead = 32
	bytesAhead   = 32 << 20
)

// fetchInOrder reads objects in parallel, and calls use for one after the other.
func (a *Archive) fetchInOrder(ctx context.Context, objects []objectstore.Object, use func(i int, data []byte) error) error {
	type result struct {
		data []byte
		err  error
	}
	var reads sync.WaitGroup
	defer reads.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	memory := semaphore.NewWeighted(bytesAhead)
	weight := func(i int) int64 { return min(max(objects[i].Size, bytesAhead/objectsAhead), bytesAhead) }
	var pending []chan result
	for i := range objects {
		for next := i + len(pending); next < len(objects) && memory.TryAcquire(weight(next)); next++ {
			done := make(chan result, 1)
			pending = append(pending, done)
			reads.Go(func() {
				data, err := a.store.Get(ctx, objects[next].Key)
				done <- result{data, err}
			})
		}
		r := <-pending[0]
		pending = pending[1:]
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if r.err != nil {
			return r.err
		}
		if err := use(i, r.data); err != nil {
			return err
		}
		memory.Release(weight(i))
	}
	return nil
}
