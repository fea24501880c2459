package replication

import (
	"errors"
	"fmt"
	"reflect"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// releaseOn makes f.Error return raft.ErrRaftShutdown once gone is closed.
//
// At Shutdown, hashicorp/raft v1.8.0 never completes the futures in its queues (proposals to dispatch, entries to
// apply), so their waiters would block forever. Its futures have a channel for that (deferError.ShutdownCh), which
// ApplyLog, Barrier and the configuration changes leave unset. The field is exported but its struct is not, hence
// reflect. Setting it is not a race: only Error reads it, and Error is called afterwards.
//
// releaseOn reports whether f has the field. TestReleaseOn checks that for every kind of future used here.
func releaseOn(f raft.Future, gone chan struct{}) bool {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return false
	}
	ch := v.Elem().FieldByName("ShutdownCh")
	if !ch.IsValid() || !ch.CanSet() || ch.Type() != reflect.TypeFor[chan struct{}]() {
		return false
	}
	ch.Set(reflect.ValueOf(gone))
	return true
}

// proposalError maps the error of a Raft future to the errors of a record.Proposal. Raft returns the rejections before
// it dispatches the entry, so the entry is certainly not stored. After any other error it may have been.
func proposalError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return fmt.Errorf("%w: %w", record.ErrNotLeader, err)
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", record.ErrRefused, err)
	default:
		return fmt.Errorf("%w: %w", record.ErrUnknownOutcome, err)
	}
}

// pendingProposal is a proposal or barrier that waits for its done callback.
type pendingProposal struct {
	future    raft.ApplyFuture // nil if it was never passed to Raft
	rejection error            // the result if future is nil
	done      func(error)
}

// collector completes the proposals of one Raft instance. One goroutine waits for their futures in the order of the
// proposals, so a result may be delayed by earlier ones, but is never reordered.
type collector struct {
	observe func(error) // receives every result of Raft, including nil

	mu      sync.Mutex // guards queue and closed
	queue   []pendingProposal
	closed  bool
	wake    chan struct{} // cap 1
	running sync.WaitGroup
}

func newCollector(observe func(error)) *collector {
	c := &collector{observe: observe, wake: make(chan struct{}, 1)}
	c.running.Go(c.run)
	return c
}

// add queues a proposal, and never blocks. After close, it completes the proposal on a new goroutine that nothing waits
// for.
func (c *collector) add(t pendingProposal) {
	c.mu.Lock()
	closed := c.closed
	if !closed {
		c.queue = append(c.queue, t)
	}
	c.mu.Unlock()
	if closed {
		go t.done(c.awaitResult(&t))
		return
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// close completes the queued proposals and ends the goroutine. The futures must have been released (releaseOn).
func (c *collector) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	select {
	case c.wake <- struct{}{}:
	default:
	}
	c.running.Wait()
}

func (c *collector) run() {
	var batch []pendingProposal
	for {
		c.mu.Lock()
		batch, c.queue = c.queue, batch[:0]
		closed := c.closed
		c.mu.Unlock()
		for i := range batch {
			batch[i].done(c.awaitResult(&batch[i]))
			batch[i] = pendingProposal{}
		}
		if len(batch) > 0 {
			continue
		}
		if closed {
			return
		}
		<-c.wake
	}
}

// awaitResult waits until Raft has applied or failed the proposal, and returns the argument of its done callback.
func (c *collector) awaitResult(t *pendingProposal) error {
	if t.future == nil {
		return t.rejection
	}
	err := t.future.Error()
	c.observe(err)
	if err != nil {
		return proposalError(err)
	}
	switch r := t.future.Response().(type) {
	case nil:
		return nil
	case error:
		return r
	default:
		return fmt.Errorf("%w: response %T", record.ErrUnknownOutcome, r)
	}
}
