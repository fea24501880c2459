package dev

import (
	"context"
	"io"
	"os"
	"time"
)

const parentPoll = 200 * time.Millisecond

// ParentExited returns a channel that is closed when stdin ends, when the parent process exits, or when ctx ends.
//
// Either sign alone can be missed: the parent's other children may hold the pipe open, and the parent may be a launcher
// that outlives the test run.
func ParentExited(ctx context.Context, stdin io.Reader) <-chan struct{} {
	ctx, cancel := context.WithCancel(ctx)
	parent := os.Getppid()
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, stdin)
	}()
	go func() {
		defer cancel()
		tick := time.NewTicker(parentPoll)
		defer tick.Stop()
		for os.Getppid() == parent {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	}()
	return ctx.Done()
}
