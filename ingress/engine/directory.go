package engine

import (
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// syncDirectory applies the directory changes that concern the streams of this group.
func (e *Engine) syncDirectory() {
	changed, next, all := e.mgr.Dir.Follow(e.dirPosition)
	e.dirPosition = next
	if !all {
		for _, key := range changed {
			row, ok := e.mgr.Dir.Cached(key)
			e.applyRow(key, &row, ok && e.ownsRow(&row))
		}
		return
	}
	seen := make(map[record.StreamID]bool, len(e.streams))
	for _, row := range e.mgr.Dir.Rows("", e.ownsRow) {
		seen[row.ID] = true
		e.applyRow(directory.Key{Account: row.Account, Name: row.Name}, &row, true)
	}
	for id, st := range e.streams {
		if !seen[id] && !st.Paused {
			e.dropStream(st)
		}
	}
}

// ownsRow reports whether a row describes a stream of this group in an account that this node serves.
func (e *Engine) ownsRow(row *record.StreamRow) bool {
	a := e.mgr.Accounts.Get(row.Account)
	return row.Group == e.group && row.ID != 0 && a != nil && a.JetStream && !e.transit.withholds(row.ID)
}

// applyRow applies the directory row of a stream name. there is false if this group has no stream of that name.
func (e *Engine) applyRow(key directory.Key, row *record.StreamRow, exists bool) { //nolint:revive // flag-parameter: a fact
	st := e.byName[key]
	if st != nil && st.Paused {
		return // transit.resume applies the row
	}
	if st != nil && (!exists || st.Row.ID != row.ID) {
		e.dropStream(st)
		st = nil
	}
	if !exists {
		return
	}
	moved := e.transit.moving[row.ID]
	switch {
	case st != nil:
	case moved:
		st = e.addStream(row, e.transit.arrive())
		e.transit.adopt(st)
	default:
		st = e.addStream(row, nil)
	}
	st.Row = *row
	e.reconcileStream(st)
	e.resumeTasks(st)
	e.preloadStream(st)
	if moved && row.Phase == record.StreamLive {
		e.loadStream(st) // which sets its timers
	}
}

// addStream adds an unloaded stream to the engine. arrived is nil unless it has moved here in this term.
func (e *Engine) addStream(row *record.StreamRow, arrived *arrival) *stream {
	st := &stream{
		Stream: leader.Stream{Group: e.Group, Row: *row}, e: e, name: row.Name, account: e.mgr.Accounts.Get(row.Account),
		gate: e.handover, arrival: arrived, quarantined: e.quarantine.reason(row.ID),
	}
	if arrived != nil {
		st.gate = arrived.gate
	}
	st.consumers, st.tasks = e.noConsumers, e.runner.NewTasks(&st.Stream)
	e.streams[row.ID] = st
	e.byNameMu.Lock()
	e.byName[st.key()] = st
	e.byNameMu.Unlock()
	return st
}

// dropStream removes a deleted stream from the engine.
func (e *Engine) dropStream(st *stream) {
	st.Gone = true
	st.unsubscribe()
	e.unloader.Remove(&st.usage)
	st.tasks.Stop()
	st.sources.Delete()
	st.batches.Close()
	st.queue.Delete()
	st.consumers.End()
	delete(e.streams, st.Row.ID)
	e.quarantine.reasons.Delete(st.Row.ID)
	if key := (directory.Key{Account: st.Row.Account, Name: st.Row.Name}); e.byName[key] == st {
		e.byNameMu.Lock()
		delete(e.byName, key)
		e.byNameMu.Unlock()
	}
	e.Planner.Forget(st.Row.ID)
}

// reconcileStream starts the step that a stream's directory row asks for: subscribe, create, update or delete.
func (e *Engine) reconcileStream(st *stream) {
	if e.streams[st.Row.ID] != st {
		return // deleted in the meantime
	}
	switch st.Row.Phase {
	case record.StreamLive:
		if st.Row.Request != nil && !e.loadStream(st) {
			return // the group is unreadable, so the term is ending
		}
		if err := st.subscribe(); err != nil {
			e.retryStepLater(st, "cannot subscribe to the subjects of a stream", err)
			return
		}
		if st.Row.Request != nil {
			e.finishUpdate(st)
		}
	case record.StreamCreating:
		e.finishCreate(st)
	case record.StreamDeleting:
		e.finishDelete(st)
	}
}

// endStep ends a create, update or delete step, and starts the next one if the row asks for it.
func (e *Engine) endStep(st *stream) {
	st.busy = false
	if !e.syncedInTurn { // the step ended before this turn, so one sync per turn is enough
		e.syncDirectory()
		e.syncedInTurn = true
	}
	e.reconcileStream(st)
}

// clearRequest makes the last change of a create, update or delete, which removes the request from the row. The next
// leader cannot reply after that, so the change outlasts the term and its caller replies. That leader may finish the
// request first: change must then leave the row as it is.
func (mgr *Manager) clearRequest(row record.StreamRow, change func(*record.StreamRow) (*record.StreamRow, error)) error {
	return mgr.Dir.Change(mgr.Scope.Ctx, row, change)
}

// retryStep is the pause before a failed create, update or delete step is retried.
const retryStep = time.Second

// retryStepLater logs a failed create, update or delete step and schedules a retry. The directory row still asks for the
// step, so the next leader retries it if this term ends. It may be called from any goroutine.
func (e *Engine) retryStepLater(st *stream, what string, err error) {
	if e.ctx.Err() != nil {
		return
	}
	e.Log.Warn(what, zap.String("stream", st.name), zap.Error(err))
	e.events.push(event{kind: evRun, fn: func(e *Engine) { e.Later(retryStep, func() { e.endStep(st) }) }})
}
