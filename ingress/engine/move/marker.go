package move

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// marker says that a group may hold streams that it does not own. All states are resolved alike.
type marker struct {
	Streams
	State state `json:"state"`
}

type state string

const (
	stateIncoming state = "incoming"
	stateComplete state = "complete"
	stateSealed   state = "sealed"
)

func readMarker(rows plan.Store) (*marker, error) {
	value, found, err := rows.SweepCursor(0, plan.SweepMove)
	if err != nil || !found {
		return nil, err
	}
	mk := new(marker)
	if err := json.Unmarshal(value, mk); err != nil {
		return nil, fmt.Errorf("%w: marker of a stream move: %w", record.ErrFormat, err)
	}
	return mk, nil
}

func putMarker(p *plan.Planner, s *Streams, st state) {
	value, _ := json.Marshal(marker{*s, st}) // strings and numbers
	p.Builder().Sweep(&command.SweepStep{Kind: plan.SweepMove, Cursor: value})
}

// ownership is what group 0 says about the streams of a move that can no longer commit.
type ownership struct {
	foreign []record.StreamID // those that this group does not own
	moved   bool              // another group owns one of them
	count   uint64            // of committed moves
}

// resolve ends a move of which this group has a marker. It returns early only if the term ends.
func (m *Mover) resolve(ctx context.Context, s *Streams) {
	if o, ok := m.decide(ctx, s); ok {
		m.cfg.Engine.Resume()
		m.cleanUp(ctx, s, o)
	}
}

// decide aborts a move unless it has committed, and returns its outcome. It tries until ctx ends, and then returns false.
func (m *Mover) decide(ctx context.Context, s *Streams) (ownership, bool) {
	for warned := false; ; warned = true {
		o, err := m.tryDecide(ctx, s)
		if err == nil {
			return o, true
		}
		if !warned && ctx.Err() == nil {
			m.cfg.Leader.Log.Info("the end of a stream move waits for the metadata group",
				zap.String("move", s.Move), zap.Error(err))
		}
		if !scope.Sleep(ctx, retryEvery) {
			return o, false
		}
	}
}

func (m *Mover) tryDecide(ctx context.Context, s *Streams) (o ownership, err error) {
	if !plantedNoAbort {
		if err := m.deleteRow(ctx, s.Move); err != nil {
			return o, err
		}
	}
	var counted record.MetaCond
	o.count, counted = moveCount(m.cfg.Meta)
	conds := []record.MetaCond{counted}
	for _, st := range s.List {
		row, unchanged := m.cfg.Dir.RowWithCond(s.Account, st.Name)
		conds = append(conds, unchanged)
		if unchanged.Version != 0 && row.ID == 0 {
			return o, fmt.Errorf("%w: directory row of stream %q", record.ErrFormat, st.Name)
		}
		if row.ID != st.ID || row.Group != m.cfg.Group {
			o.foreign, o.moved = append(o.foreign, st.ID), o.moved || row.ID == st.ID
		}
	}
	// Rows are deleted on this evidence, and a replica that lags or cannot be read shows rows as absent.
	return o, m.writeMeta(ctx, conds, nil)
}

// cleanUp deletes the marker, and in the same envelope the streams that this group does not own.
func (m *Mover) cleanUp(ctx context.Context, s *Streams, o ownership) {
	err := m.deleteStreams(ctx, o.foreign, func(p *plan.Planner) {
		p.Builder().Sweep(&command.SweepStep{Kind: plan.SweepMove, Done: true})
		p.Builder().Sweep(&command.SweepStep{Kind: plan.SweepMoveCount, Cursor: strconv.AppendUint(nil, o.count, 10)})
	})
	if err != nil && ctx.Err() == nil {
		// No other move may replace the marker, so the term must end.
		m.cfg.Leader.Post(func() { m.cfg.Leader.Planner.Fatal(fmt.Errorf("cleaning up after move %s: %w", s.Move, err)) })
		<-ctx.Done()
	}
}

// deleteStreams commits the removal of all rows of streams that the engine does not serve, and what also writes.
func (m *Mover) deleteStreams(ctx context.Context, ids []record.StreamID, also func(*plan.Planner)) error {
	var due []record.DueRow
	err := m.cfg.Store.Due(0, func(r record.DueRow) bool {
		if slices.Contains(ids, r.Stream) {
			due = append(due, r)
		}
		return len(ids) > 0
	})
	if err != nil {
		return err
	}
	return m.commit(ctx, 0, func(p *plan.Planner) {
		for _, id := range ids {
			p.Builder().DeleteStream(id)
		}
		for _, r := range due {
			p.DropDue(r.Stream, r.Bucket, r.Ticket)
		}
		also(p)
	})
}

// moveCount returns the number of committed moves that this node has seen, and the condition that it is current.
func moveCount(meta ports.Meta) (uint64, record.MetaCond) {
	row, _ := meta.Get(record.MoveCountKey)
	count, _ := strconv.ParseUint(string(row.Value), 10, 64) // 0 without the row
	return count, record.MetaCond{Key: record.MoveCountKey, Version: row.Version}
}

// AwaitDirectory returns once this node's directory has the last move of a group, or false if ctx ends first. An older
// directory could make a leader create a stream again that has left. It waits for no other node unless this one lags.
func AwaitDirectory(ctx context.Context, cfg *ports.Config, meta ports.Meta, group plan.Store) bool {
	if plantedOldDirectory {
		return true
	}
	for {
		value, _, err := group.SweepCursor(0, plan.SweepMoveCount)
		needed, _ := strconv.ParseUint(string(value), 10, 64)
		if err == nil && needed == 0 {
			return true
		}
		if seen, _ := moveCount(meta); err == nil && seen >= needed {
			return true
		}
		attempt, cancel := context.WithTimeout(ctx, writeTimeout)
		err = cfg.ReadIndex(attempt, 0)
		cancel()
		if err == nil {
			return true
		}
		if !scope.Sleep(ctx, retryEvery) {
			return false
		}
	}
}
