package task

import (
	"context"
	"sync"
	"time"
)

// A Group is a set of goroutines that stop together.
type Group struct {
	ctx    context.Context //nolint:containedctx // the scope of the goroutines
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// NewGroup returns a group that has the values of ctx, but ends only by Cancel.
func NewGroup(ctx context.Context) *Group {
	g := new(Group)
	g.ctx, g.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return g
}

// Go runs f in a goroutine. f must return when its context ends.
func (g *Group) Go(f func(context.Context)) { g.wg.Go(func() { f(g.ctx) }) }

// Context returns the context that Cancel ends.
func (g *Group) Context() context.Context { return g.ctx }

// Cancel ends the context of the goroutines.
func (g *Group) Cancel() { g.cancel() }

// Wait returns when all goroutines have returned.
func (g *Group) Wait() { g.wg.Wait() }

// Every calls f at once and then at an interval, until it returns false or ctx ends.
func Every(ctx context.Context, d time.Duration, f func() bool) {
	t := time.NewTicker(d)
	defer t.Stop()
	for f() {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}
