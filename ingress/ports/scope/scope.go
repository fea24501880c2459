package scope

import (
	"context"
	"sync"
	"time"
)

// Scope runs goroutines that end together.
type Scope struct {
	// Ctx is canceled by Close.
	Ctx    context.Context //nolint:containedctx // the lifetime of the goroutines
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// New returns an open scope.
func New() *Scope {
	ctx, cancel := context.WithCancel(context.Background()) //nolint:forbidigo // ended by Close
	return &Scope{Ctx: ctx, cancel: cancel}
}

// Go runs f on a new goroutine. f must return soon after Ctx is canceled.
func (s *Scope) Go(f func()) { s.tasks.Go(f) }

// Close cancels Ctx and waits for the goroutines.
func (s *Scope) Close() {
	s.cancel()
	s.tasks.Wait()
}

// Sleep waits for d and returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
