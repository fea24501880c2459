package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// maxPause is how long requests may be parked before the commit is proposed.
	maxPause = 2 * time.Second
	// serveWait is how long the source keeps its subscriptions for a target that does not serve.
	serveWait = 3 * time.Second
)

// switchOver sends changes until few are left, and then freezes the streams and commits the move.
func (o *outgoing) switchOver(ctx context.Context) error {
	busy := errors.New("the streams change faster than they are copied")
	for began := time.Now(); time.Since(began) < catchUpFor; {
		page, left, err := o.rows.Changes(changesPerPage)
		if err == nil {
			err = o.sendRows(ctx, stepRows, page)
		}
		if err != nil {
			return err
		}
		if left > 0 {
			continue
		}
		busy = o.trySwitch(ctx)
		if !errors.Is(busy, ErrBusy) {
			return busy
		}
		if !scope.Sleep(ctx, pollEvery) {
			return ctx.Err()
		}
	}
	return busy
}

func (o *outgoing) trySwitch(ctx context.Context) error {
	if err := o.m.checkReady(); err != nil {
		return err
	}
	pause, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	o.frozenAt = time.Now()
	err := o.m.cfg.Engine.Freeze(pause, &o.Streams)
	if errors.Is(err, ErrBusy) {
		o.frozenAt = time.Time{}
		return err
	}
	if err == nil {
		o.status.Phase, o.sealed = record.MoveSwitching, true
		o.m.report(&o.status)
		err = o.m.commit(pause, 0, func(p *plan.Planner) { putMarker(p, &o.Streams, stateSealed) })
	}
	if err == nil {
		err = o.sendRest(pause)
	}
	for err == nil {
		err = o.commit(ctx)
		if !errors.Is(err, record.ErrConflict) {
			return err
		}
		err = pause.Err() // another write came between; commit checks again
	}
	if ctx.Err() == nil && pause.Err() != nil {
		return fmt.Errorf("the switch took more than %v: %w", maxPause, err)
	}
	return err
}

// sendRest completes the target's copy of the frozen streams.
func (o *outgoing) sendRest(ctx context.Context) error {
	for {
		page, left, err := o.rows.Changes(changesPerPage)
		if plantedLostChanges {
			page = nil
		}
		if err != nil {
			return err
		}
		if left == 0 {
			heads, err := o.rows.Heads()
			if err != nil {
				return err
			}
			return o.sendRows(ctx, stepComplete, append(page, heads...))
		}
		if err := o.sendRows(ctx, stepRows, page); err != nil {
			return err
		}
	}
}

// commit proposes the write that gives the streams to the target.
func (o *outgoing) commit(ctx context.Context) error {
	m := o.m
	if row, _ := m.cfg.Meta.Get(o.exists.Key); row.Version != o.exists.Version {
		return errAborted
	}
	if late, _, err := o.rows.Changes(1); err != nil || len(late) > 0 {
		return errors.Join(errors.New("a frozen stream has changed"), err)
	}
	open, err := m.checkOpen(o.status.To)
	if err != nil {
		return err
	}
	conds, writes, err := m.cfg.Dir.Rewrite(o.Account, o.status.Streams, func(i int, row *record.StreamRow) error {
		if row.ID != o.List[i].ID || row.Group != m.cfg.Group || row.Phase != record.StreamLive || row.Request != nil {
			return fmt.Errorf("stream %q is being updated or deleted", o.List[i].Name)
		}
		row.Group, row.Moved = o.status.To, m.cfg.Leader.Term.Now()
		return nil
	})
	if err == nil {
		err = o.checkPartners() // after Rewrite, whose conditions exclude any later create in the account
	}
	if err != nil {
		return err
	}
	o.proposed = true
	return m.commitMove(ctx, o.exists, slices.Concat(conds, open), writes)
}

// checkPartners returns an error if a stream has joined one of the moving units.
func (o *outgoing) checkPartners() error {
	isNew := func(r *record.StreamRow) bool { return r.Group == o.m.cfg.Group && !o.known[r.ID] }
	for _, row := range o.m.cfg.Dir.Rows(o.Account, isNew) {
		cfg, err := o.m.readConfig(&row)
		if err != nil {
			return err
		}
		if slices.Contains(o.units, unitName(row.Name, cfg)) {
			return fmt.Errorf("stream %q was created meanwhile and must move too; start the move again", row.Name)
		}
	}
	return nil
}

// finish ends a move after its commit, or after the error that stopped it. The next leader continues if the term ends.
func (o *outgoing) finish(ctx context.Context, failure error) {
	m, moved := o.m, failure == nil
	if !moved && o.proposed {
		result, ok := m.decide(ctx, &o.Streams)
		if !ok {
			return
		}
		moved = result.moved
	}
	if ctx.Err() != nil {
		return
	}
	if moved {
		o.handOver(ctx)
	} else {
		m.cfg.Engine.Resume() // only this term could have committed the move
	}
	if !o.frozenAt.IsZero() {
		o.status.Paused = int64(time.Since(o.frozenAt))
	}
	paused := zap.Duration("paused", time.Duration(o.status.Paused))
	if moved {
		o.status.Phase, o.status.Percent = record.MoveDone, 100
		o.log.Info("moved streams to another group", zap.Uint64("copied_bytes", o.status.Copied), paused)
	} else {
		o.status.Phase, o.status.Reason = record.MoveAborted, failure.Error()
		o.log.Warn("a stream move was aborted; the streams stay in their group", paused, zap.Error(failure))
		_ = m.deleteRow(ctx, o.Move) // if this fails, resolve or Run repeats it
	}
	m.report(&o.status)
	if o.sealed {
		m.resolve(ctx, &o.Streams)
	}
}

// handOver waits until the target serves, and passes the parked requests on.
func (o *outgoing) handOver(ctx context.Context) {
	m, to := o.m, o.status.To
	wait, cancel := context.WithTimeout(ctx, serveWait)
	defer cancel()
	for m.call(wait, to, &step{Kind: stepServe, Streams: o.Streams}) != nil {
		if !scope.Sleep(wait, pollEvery) {
			break
		}
	}
	scope.Sleep(wait, handover.Grace)
	m.cfg.Engine.Leave(func(h *Handover) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return m.call(ctx, to, &step{Kind: stepHandover, Streams: Streams{Move: o.Move}, Handover: *h})
	})
}
