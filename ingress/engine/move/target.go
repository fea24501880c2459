package move

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// incoming is a move to this group.
type incoming struct {
	Streams
	heard chan struct{}

	// turn is held while rows are committed, so that none follow the clean-up. It guards the other fields.
	turn   chan struct{}
	number uint64 // of the last step with rows
	closed bool
}

// Serve takes a step from the source of a move, and returns the reply.
func (m *Mover) Serve(ctx context.Context, payload []byte) ([]byte, error) {
	var s step
	err := decode(payload, &s)
	if err == nil {
		err = m.checkOffset(&s)
	}
	switch {
	case err != nil:
	case s.Kind == stepBegin:
		err = m.begin(ctx, func(ctx context.Context, begun chan<- error) { m.receive(ctx, &s.Streams, begun) })
	case s.Kind == stepRows, s.Kind == stepComplete:
		err = m.takeRows(context.WithoutCancel(ctx), &s)
	case s.Kind == stepServe:
		err = m.catchUp(ctx)
		if err == nil {
			err = m.cfg.Engine.Serving(ctx, &s.Streams)
		}
	case s.Kind == stepRestore:
		return m.serveRestore(ctx, &s.Restore)
	case s.Kind == stepHandover:
		err = m.cfg.Engine.Accept(ctx, s.Streams.Move, &s.Handover)
	default:
		err = fmt.Errorf("%w: step %d of a stream move", record.ErrFormat, s.Kind)
	}
	if err != nil {
		return nil, err
	}
	return encode(m.cfg.Leader.Term.Now()), nil
}

// receive is the target's part of a move.
func (m *Mover) receive(ctx context.Context, s *Streams, begun chan<- error) {
	if err := m.checkIncoming(ctx, s); err != nil {
		begun <- err
		return
	}
	in := &incoming{Streams: *s, heard: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
	err := m.cfg.Engine.Expect(ctx, s)
	if err == nil {
		err = m.deleteStreams(ctx, s.IDs(), func(p *plan.Planner) { putMarker(p, s, stateIncoming) })
	}
	if err != nil {
		m.cfg.Engine.Resume()
		begun <- err
		return
	}
	m.mu.Lock()
	m.incoming = in
	m.mu.Unlock()
	begun <- nil

	m.awaitEnd(ctx, in)
	in.turn <- struct{}{}
	in.closed = true
	<-in.turn
	m.resolve(ctx, s)
}

// checkIncoming confirms that the move exists, and so that this group owns none of its streams.
func (m *Mover) checkIncoming(ctx context.Context, s *Streams) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if err := m.checkRoom(); err != nil {
		return err
	}
	if err := m.catchUp(ctx); err != nil {
		return fmt.Errorf("group %d cannot read the metadata group: %w", m.cfg.Group, err)
	}
	var row record.MoveRow
	stored, _ := m.cfg.Meta.Get(record.MovePrefix + s.Move)
	if json.Unmarshal(stored.Value, &row) != nil || row.To != m.cfg.Group || row.From == row.To || len(s.List) == 0 {
		return m.errAborted()
	}
	return m.checkOwner(s, row.From)
}

// checkRoom returns an error if this group cannot take rows now.
func (m *Mover) checkRoom() error {
	if m.cfg.GroupFull(m.cfg.Group) {
		return fmt.Errorf("group %d is low on disk space", m.cfg.Group)
	}
	return m.checkReady()
}

func (m *Mover) errAborted() error { return fmt.Errorf("group %d has aborted the move", m.cfg.Group) }

// awaitEnd returns when the move's row is gone, the source falls silent, or ctx ends.
func (m *Mover) awaitEnd(ctx context.Context, in *incoming) {
	silence := time.NewTimer(silentFor)
	defer silence.Stop()
	for {
		changed := m.cfg.Meta.Changed()
		if _, exists := m.cfg.Meta.Get(record.MovePrefix + in.Move); !exists {
			return
		}
		select {
		case <-in.heard:
			silence.Reset(silentFor)
		case <-changed:
		case <-silence.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// takeRows commits the rows of a step. ctx never ends: the outcome must be known before the clean-up begins.
func (m *Mover) takeRows(ctx context.Context, s *step) error {
	m.mu.Lock()
	in := m.incoming
	m.mu.Unlock()
	if in == nil || in.Move != s.Streams.Move {
		return m.errLeaderChanged()
	}
	in.turn <- struct{}{}
	defer func() { <-in.turn }()
	if in.closed || s.Number != in.number+1 {
		return m.errAborted()
	}
	select {
	case in.heard <- struct{}{}:
	default:
	}
	if err := m.checkRoom(); err != nil {
		return err
	}
	if s.Kind == stepComplete { // the time of a stream must not run backwards
		scope.Sleep(ctx, min(time.Duration(s.Now-m.cfg.Leader.Term.Now()), maxSkew))
	}
	in.number, in.closed = s.Number, s.Kind == stepComplete
	if len(s.Rows) == 0 && s.Kind == stepRows {
		return nil
	}
	return m.commit(ctx, in.List[0].ID, func(p *plan.Planner) {
		if p.Builder().Rows(s.Rows); s.Kind == stepComplete {
			putMarker(p, &in.Streams, stateComplete)
		}
	})
}
