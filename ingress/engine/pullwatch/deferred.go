package pullwatch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
)

const (
	// maxDeferred bounds the inboxes that wait for this node's directory. A further one is noted at its next pull. Requests
	// without heartbeats, which end by their own timeout, may take half of that.
	maxDeferred = 8192
	// lagAfter is how long pulls wait before the directory counts as lagging. A pull that was lost with a leader is older
	// when the next one collects the workers. A client that keeps pulling from a missing stream does not reach it.
	lagAfter = 50 * time.Millisecond
	// maxLag is how long leaders are made to repeat their collection. By then, workers pull again at their own timeout.
	maxLag = 30 * time.Second
)

var errDirectoryLags = errors.New("the directory is not current, so the groups of some workers are unknown")

// A deferredPull is the last request of an inbox.
type deferredPull struct {
	account *accounts.Account
	inbox   inboxes.Inbox
	pull    inboxes.Pull
	seen    time.Time
}

// deferredPulls holds the pulls whose stream is not in this node's replica of the directory. The stream may be new, or the
// node may have restarted: it accepts clients before it has replayed the directory.
type deferredPulls struct {
	added chan struct{}

	mu    sync.Mutex
	pulls map[inboxes.Inbox]deferredPull
	since time.Time // when the oldest one began to wait
}

func newDeferredPulls() *deferredPulls {
	return &deferredPulls{added: make(chan struct{}, 1), pulls: make(map[inboxes.Inbox]deferredPull)}
}

func (d *deferredPulls) add(p deferredPull) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := len(d.pulls); n >= maxDeferred || (n >= maxDeferred/2 && !p.pull.Heartbeat) {
		return
	}
	if len(d.pulls) == 0 {
		d.since = p.seen
	}
	d.pulls[p.inbox] = p
	select {
	case d.added <- struct{}{}:
	default:
	}
}

// supersede drops the deferred request of an inbox, and returns the next request with the larger size of the two: only the
// first request of a continuous consumer has the size of its buffer.
func (d *deferredPulls) supersede(in inboxes.Inbox, next inboxes.Pull) inboxes.Pull {
	d.mu.Lock()
	defer d.mu.Unlock()
	if earlier, found := d.pulls[in]; found {
		delete(d.pulls, in)
		next.Batch = max(next.Batch, earlier.pull.Batch)
		next.Bytes = max(next.Bytes, earlier.pull.Bytes)
	}
	return next
}

func (d *deferredPulls) lagging() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	waited := time.Since(d.since)
	return len(d.pulls) > 0 && waited >= lagAfter && waited < maxLag
}

// resolve offers the pulls to note, oldest first. It drops those that note accepts, those that have expired, and those that
// the directory is current for, because their stream does not exist. It reports whether any remain.
func (d *deferredPulls) resolve(currentAt time.Time, note func(*accounts.Account, inboxes.Inbox, inboxes.Pull) bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	byAge := func(a, b deferredPull) int { return a.seen.Compare(b.seen) }
	for _, p := range slices.SortedFunc(maps.Values(d.pulls), byAge) {
		expired := time.Since(p.seen)-inboxes.Grace > p.pull.Keep
		if expired || note(p.account, p.inbox, p.pull) || !p.seen.After(currentAt) {
			delete(d.pulls, p.inbox)
		}
	}
	if currentAt.After(d.since) {
		d.since = currentAt
	}
	return len(d.pulls) > 0
}

// takeLost notes which pulls cannot reach a leader now. It removes and returns those that could not before, and now can.
func (d *deferredPulls) takeLost(leaderSubscribes func(directory.Key) bool) (lost []deferredPull) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for in, p := range d.pulls {
		switch {
		case p.pull.Shared:
		case !leaderSubscribes(directory.Key{Account: in.Account, Name: p.pull.Stream}):
			p.pull.Lost = true
			d.pulls[in] = p
		case p.pull.Lost:
			lost = append(lost, p)
			delete(d.pulls, in)
		}
	}
	return lost
}

// noteDeferredPulls notes each deferred pull when the directory has caught up, until the server closes.
func (w *Watcher) noteDeferredPulls() {
	ctx := w.cfg.Scope.Ctx
	for {
		select {
		case <-w.deferred.added:
		case <-ctx.Done():
			return
		}
		for {
			currentAt := w.awaitDirectory(ctx)
			if !w.deferred.resolve(currentAt, w.notePull) {
				break
			}
			if currentAt.IsZero() && !scope.Sleep(ctx, ProbeEvery) {
				return
			}
		}
	}
}

// awaitDirectory returns a time up to which this node's directory has every change, or zero if it cannot catch up now.
func (w *Watcher) awaitDirectory(ctx context.Context) time.Time {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.HoldFor)
	defer cancel()
	asked := time.Now()
	if w.cfg.ReadIndex(ctx, 0) != nil {
		return time.Time{}
	}
	return asked
}
