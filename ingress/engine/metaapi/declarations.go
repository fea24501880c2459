package metaapi

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxCreating is how many queues of an account are created at a time. More would only make all of them time out.
	maxCreating = 64
	// maxDeclaring bounds the open declarations, whose own requests need the rest of maxCalls.
	maxDeclaring    = maxCalls * 3 / 4
	streamsPerQueue = 3
)

// declarations lines up the creation of queues. It is safe for concurrent use.
type declarations struct {
	open    atomic.Int32
	repeats singleflight.Group
	turns   sync.Map // account name to *semaphore.Weighted
}

// share calls create, or waits for the outcome of an open call with the same key.
func (d *declarations) share(key string, create func() *jsapi.Error) *jsapi.Error {
	defer d.open.Add(-1)
	if d.open.Add(1) > maxDeclaring {
		return jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	}
	outcome, _, _ := d.repeats.Do(key, func() (any, error) { return create(), nil })
	bad, _ := outcome.(*jsapi.Error)
	return bad
}

// awaitTurn waits until a queue may be created. Near the account's quota that happens alone, so that several queues do not
// each take a part of the last streams.
func (d *declarations) awaitTurn(ctx context.Context, account string, fits func(streams int) bool) (end func(), err error) {
	stored, _ := d.turns.LoadOrStore(account, semaphore.NewWeighted(maxCreating))
	turns, _ := stored.(*semaphore.Weighted)
	weight := int64(1)
	err = turns.Acquire(ctx, weight)
	if err == nil && !fits(maxCreating*streamsPerQueue) {
		turns.Release(weight)
		weight = maxCreating
		err = turns.Acquire(ctx, weight)
	}
	return func() { turns.Release(weight) }, err
}
