package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/disk"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A request is the payload of cluster.CallCheckpoint.
type request struct {
	Op string `json:"op"`
	// Token identifies the checkpoint. The caller chooses it.
	Token string `json:"token"`
	// Page numbers the reads of a checkpoint from 0. The last one may be repeated.
	Page uint64 `json:"page,omitempty"`
	// Omit are the streams whose rows opExport leaves out.
	Omit []record.StreamID `json:"omit,omitempty"`
	// Base asks for the base of a continuous archive. It has every row, and the reply to opOpen is a shipping.BaseHead.
	Base bool `json:"base,omitempty"`
}

// Operations of a request.
const (
	opOpen   = "open"   // takes the checkpoint; the reply is an archive.Position
	opRead   = "read"   // the reply is a page of streams or, after opExport, of rows; an empty page ends each series
	opExport = "export" // begins the series of rows
	opKeep   = "keep"   // only postpones the expiry, as every other operation does
	opClose  = "close"
)

const (
	// exportExpiry is how long a node keeps a checkpoint without a request for it.
	exportExpiry = 30 * time.Second
	// keepInterval is the pause between two opKeep.
	keepInterval = 3 * time.Second
)

var (
	errLowDisk = errors.New("the node's disk is running out of space, and a backup keeps deleted data from being " +
		"freed; free some space, or use another node")
	errNoExport = errors.New("the checkpoint is gone: the node has restarted, is stopping, or could not be reached")
)

// A holder gives the backups of all nodes, this one included, checkpoints of this node's replicas.
type holder struct {
	view       *cluster.View
	diskStatus func() disk.Status
	report     func(error) // a checkpoint could not be removed

	running sync.WaitGroup // the goroutines of the exports

	mu      sync.Mutex
	exports map[exportKey]*export // guarded by mu; nil once the node stops
}

// exportKey bounds the checkpoints: a node sends one backup and one base at a time, so its next checkpoint replaces
// its last.
type exportKey struct {
	node   string
	group  uint32
	isBase bool
}

// expireCheckpoints removes the checkpoints that have expired or take space that the node needs, and all of them when ctx
// ends.
func (h *holder) expireCheckpoints(ctx context.Context) {
	task.Every(ctx, disk.PollEvery, func() bool {
		h.relieveDisk()
		h.mu.Lock()
		defer h.mu.Unlock()
		maps.DeleteFunc(h.exports, func(_ exportKey, e *export) bool {
			expired := time.Since(e.used) > exportExpiry
			if expired {
				e.cancel(errNoExport)
			}
			return expired
		})
		return true
	})
	h.mu.Lock()
	for _, e := range h.exports {
		e.cancel(errNoExport)
	}
	h.exports = nil
	h.mu.Unlock()
	h.running.Wait()
}

// onCall serves cluster.CallCheckpoint.
func (h *holder) onCall(ctx context.Context, from string, group uint32, payload []byte) ([]byte, error) {
	var r request
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, fmt.Errorf("%w: %w", record.ErrFormat, err)
	}
	key := exportKey{from, group, r.Base}
	if r.Op == opOpen {
		return h.openCheckpoint(ctx, key, r.Token)
	}
	e := h.touchExport(key, r.Token)
	if e == nil {
		return nil, errNoExport
	}
	if r.Op == opClose {
		e.cancel(errNoExport)
		<-e.done
		return nil, nil
	}
	if err := e.failure(); err != nil {
		return nil, err
	}
	switch r.Op {
	case opRead:
		return e.nextPage(ctx, r.Page)
	case opExport:
		e.beginRows(r.Omit)
	}
	return nil, nil
}

// touchExport returns a checkpoint and postpones its expiry, or returns nil.
func (h *holder) touchExport(key exportKey, token string) *export {
	h.mu.Lock()
	defer h.mu.Unlock()
	e := h.exports[key]
	if e == nil || e.token != token {
		return nil
	}
	e.used = time.Now()
	return e
}

// openCheckpoint takes a checkpoint that holds everything acknowledged before the call.
func (h *holder) openCheckpoint(ctx context.Context, key exportKey, token string) ([]byte, error) {
	g := h.view.Host.Group(key.group)
	if g == nil || (key.group == replication.Metadata && !key.isBase) {
		return nil, errors.New("the node has no replica")
	}
	if err := h.awaitAcknowledged(ctx, g); err != nil {
		return nil, err
	}
	scope, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	e := newExport(token, cancel, func() error { return context.Cause(scope) })
	e.isBase, e.pressure = key.isBase, diskPressure(h.diskStatus())
	if !h.registerExport(key, e) {
		cancel(nil)
		return nil, errNoExport
	}
	unpin := g.Pin()
	finish := func() {
		unpin()
		close(e.done)
		h.running.Done()
	}
	files, err := g.Reader().Checkpoint()
	if err != nil {
		cancel(err)
		finish()
		return nil, err
	}
	e.files.Store(files)
	a := files.Applied()
	go func() {
		defer finish()
		if err := e.sendPages(scope, files); err != nil {
			cancel(err)
		}
		e.files.Store(nil)
		if err := files.Close(); err != nil {
			h.report(err)
		}
	}()
	if key.isBase {
		return json.Marshal(baseHeadOf(&a))
	}
	return json.Marshal(archive.Position{Index: a.Index, Term: a.Term, Time: a.Time})
}

// registerExport registers an export, unless the node is stopping. The caller then calls h.running.Done.
func (h *holder) registerExport(key exportKey, e *export) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.exports == nil {
		return false
	}
	if old := h.exports[key]; old != nil {
		old.cancel(errNoExport)
	}
	h.exports[key] = e
	h.running.Add(1)
	return true
}

// awaitAcknowledged returns when this replica has applied everything that the leader has acknowledged. The leader's
// applied index alone would miss publishes at the level "leader", which are acknowledged before they commit.
func (h *holder) awaitAcknowledged(ctx context.Context, g *replication.Group) error {
	status := g.Status()
	switch {
	case status.Damage != nil:
		return fmt.Errorf("%w: the node's replica is out of service", record.ErrDamaged)
	case status.Leader == "":
		return errors.New("there is no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	_, err := h.view.Host.Transport().Call(ctx, status.Leader, g.ID(), cluster.CallBarrier, nil)
	if err == nil {
		err = h.view.ReadIndex(ctx, g.ID())
	}
	if err != nil {
		return fmt.Errorf("cannot catch up with the leader %s: %w", status.Leader, err)
	}
	return nil
}

// onBarrier serves cluster.CallBarrier.
func (h *holder) onBarrier(ctx context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	g := h.view.Host.Group(group)
	if g == nil {
		return nil, record.ErrNotFound
	}
	t := g.Term()
	if t == nil {
		return nil, record.ErrNotLeader
	}
	return nil, t.Barrier(ctx)
}

// relieveDisk drops the checkpoints under which the disk pressure has risen, if they keep more deleted data than there is
// space left above the reserve. Dropping others would not help publishes.
func (h *holder) relieveDisk() {
	status := h.diskStatus()
	h.mu.Lock()
	exports := slices.Collect(maps.Values(h.exports))
	h.mu.Unlock()
	exports = slices.DeleteFunc(exports, func(e *export) bool { return diskPressure(status) <= e.pressure })
	var retained int64
	for _, e := range exports {
		if files := e.files.Load(); files != nil {
			retained += files.Retained()
		}
	}
	if retained > max(status.Free-status.MinFree, disk.MinMargin) {
		for _, e := range exports {
			e.cancel(errLowDisk)
		}
	}
}

// diskPressure is 2 while the node rejects publishes, 1 below twice the free space at which it does, and otherwise 0.
func diskPressure(s disk.Status) int {
	switch {
	case s.Refusing:
		return 2
	case s.Free >= 0 && s.Free < 2*s.MinFree:
		return 1
	}
	return 0
}
