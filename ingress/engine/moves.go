package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// transit is the engine's part in stream moves, and implements move.Engine. Its fields belong to the engine's goroutine.
// departure.go has the source's side and arrival.go the target's.
type transit struct {
	e     *Engine
	mover *move.Mover // nil if the server moves no streams

	// streams are those of the current move, or nil; moving has their IDs. Their due rows are not handled meanwhile.
	streams *move.Streams
	moving  map[record.StreamID]bool
	// withheld is set while this node's directory may be wrong about their owner, so that the engine does not serve them.
	// expected is set while they are being copied to this group.
	withheld, expected bool
	// reread is set once their background tasks have been read.
	reread bool

	hold      publishHold
	departure *departure
	arrivals  map[string]*arrival // by move
}

// newTransit returns the transit of a new term. An error ends the term.
func newTransit(e *Engine, store plan.Store) *transit {
	t, mgr := &transit{e: e, arrivals: make(map[string]*arrival)}, e.mgr
	mover, err := move.New(move.Config{
		Config: mgr.cfg, Group: e.group, Leader: e.Group, Store: store, Engine: t, Meta: mgr.Meta, Dir: mgr.Dir,
		Ready: func() error {
			if e.hasWildcards() {
				return fmt.Errorf("group %d is about to change its leader; retry", e.group)
			}
			return nil
		},
	}, e.ctx.Done())
	if err != nil {
		e.Planner.Fatal(err)
		return t
	}
	t.mover = mover
	if mover.Unresolved() != nil {
		t.markMoving(mover.Unresolved())
		t.withheld = true
	}
	return t
}

// start runs the mover for the rest of the term.
func (t *transit) start() {
	if t.mover != nil {
		t.e.tasks.Go(func() { t.mover.Run(t.e.ctx) })
	}
}

// Mover returns the mover of a group that this node leads.
func (mgr *Manager) Mover(group uint32) (*move.Mover, error) {
	if e := mgr.Engine(group); e != nil && e.transit.mover != nil {
		return e.transit.mover, nil
	}
	return nil, fmt.Errorf("group %d is changing its leader; retry: %w", group, record.ErrNotLeader)
}

func (t *transit) markMoving(s *move.Streams) {
	t.streams = s
	t.moving = make(map[record.StreamID]bool)
	t.reread = false
	for _, st := range s.List {
		t.moving[st.ID] = true
	}
}

// withholds reports whether the engine must act as if its group did not own a stream.
func (t *transit) withholds(id record.StreamID) bool { return t.withheld && t.moving[id] }

var errTermEnded = errors.New("the group's leader has changed")

// runOnEngine runs f on the engine's goroutine. If ctx ends first, f may still run.
func (t *transit) runOnEngine(ctx context.Context, f func() error) error {
	result := make(chan error, 1)
	t.e.Post(func() { result <- f() })
	return t.await(ctx, result)
}

func (t *transit) await(ctx context.Context, result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-t.e.ctx.Done():
		return errTermEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Resume implements move.Engine.
func (t *transit) Resume() { t.e.Post(t.resume) }

func (t *transit) resume() {
	e, s := t.e, t.streams
	if s == nil {
		return
	}
	d, withheld := t.departure, t.withheld
	t.withheld = false
	if d != nil {
		d.unpause()
	}
	e.syncDirectory()
	served := false
	for _, st := range s.List {
		key := directory.Key{Account: s.Account, Name: st.Name}
		row, ok := e.mgr.Dir.Cached(key)
		e.applyRow(key, &row, ok && e.ownsRow(&row))
		served = served || e.streams[st.ID] != nil
	}
	t.streams, t.moving = nil, nil
	t.expected = false
	if d != nil {
		d.replay()
	}
	if withheld && served { // their pulls have found no responders so far
		e.tasks.Go(func() { t.wakeWorkers(e.mgr.Accounts.Get(s.Account)) })
	}
}

// adopt prepares a stream that a move has brought here or has left here, as a new term would.
func (t *transit) adopt(st *stream) {
	if !t.reread {
		t.reread = true
		t.e.runner.Reread(t.moving)
	}
	st.ServedSince = t.e.Term.Now()
}

// intercept takes an API request that has to wait for a move.
func (t *transit) intercept(c *request.Call) bool {
	if t.streams == nil && len(t.arrivals) == 0 {
		return false
	}
	e := t.e
	if e.byName[c.StreamKey()] == nil && t.expected {
		e.syncDirectory() // it may have just arrived
	}
	switch st := e.byName[c.StreamKey()]; {
	case st == nil:
		return false
	case st.arrival.intercept(st, c):
		return true
	case st.Paused:
		t.departure.park(&event{kind: evAPI, call: c})
		return true
	default:
		return false
	}
}

// isElsewhere reports whether a stream that the engine lacks has moved, or may have.
func (t *transit) isElsewhere(c *request.Call) bool {
	row, _ := t.e.mgr.Dir.Row(c.Account.Name, c.Req.Stream)
	movedAway := row.Moved != 0 && row.Group != t.e.group
	return row.Phase == record.StreamLive && (t.withholds(row.ID) || movedAway)
}
