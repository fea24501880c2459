package engine

import (
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// syncDirectory takes over what changed in the directory about the streams of the group.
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
		if !seen[id] {
			e.dropStream(st)
		}
	}
}

// ownsRow says that a row is of a stream of this group that this node can serve.
func (e *Engine) ownsRow(row *record.StreamRow) bool {
	a := e.mgr.Accounts.Get(row.Account)
	return row.Group == e.group && row.ID != 0 && a != nil && a.JetStream
}

// applyRow takes over the row of a name; there says that a stream of this group has it.
func (e *Engine) applyRow(key directory.Key, row *record.StreamRow, there bool) { //nolint:revive // flag-parameter: a fact
	st := e.byName[key]
	if st != nil && (!there || st.Row.ID != row.ID) {
		e.dropStream(st)
		st = nil
	}
	if !there {
		return
	}
	if st == nil {
		st = &stream{
			Stream: leader.Stream{Group: e.Group, Row: *row}, e: e, name: row.Name, account: e.mgr.Accounts.Get(row.Account),
		}
		st.consumers, st.tasks = e.noConsumers, e.runner.NewTasks(&st.Stream)
		e.streams[row.ID] = st
		e.byNameMu.Lock()
		e.byName[key] = st
		e.byNameMu.Unlock()
	}
	st.Row = *row
	e.reconcileStream(st)
	e.resumeTasks(st)
	e.preloadStream(st)
}

// dropStream forgets a stream that is gone.
func (e *Engine) dropStream(st *stream) {
	st.Gone = true
	st.unsubscribe()
	e.unloader.Remove(&st.usage)
	st.tasks.Stop()
	st.consumers.End()
	delete(e.streams, st.Row.ID)
	if key := (directory.Key{Account: st.Row.Account, Name: st.Row.Name}); e.byName[key] == st {
		e.byNameMu.Lock()
		delete(e.byName, key)
		e.byNameMu.Unlock()
	}
	e.Planner.Forget(st.Row.ID)
}

// reconcileStream brings a stream to what its directory row says.
func (e *Engine) reconcileStream(st *stream) {
	if e.streams[st.Row.ID] != st {
		return // gone meanwhile
	}
	switch st.Row.Phase {
	case record.StreamLive:
		if st.Row.Request != nil && !e.loadStream(st) {
			return // the group can not be read, the term is ending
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

// endStep ends a step of a stream's life; the row may ask for the next one.
func (e *Engine) endStep(st *stream) {
	st.busy = false
	if !e.syncedInTurn { // the step was over before the turn began, so one look serves all
		e.syncDirectory()
		e.syncedInTurn = true
	}
	e.reconcileStream(st)
}

// retryStep is the pause before a step of a stream's life is tried again.
const retryStep = time.Second

// retryStepLater says that a step of a stream's life was not done; it is tried again, by
// this leader or the next, as the directory row still asks for it. It may be called
// from any goroutine.
func (e *Engine) retryStepLater(st *stream, what string, err error) {
	if e.ctx.Err() != nil {
		return
	}
	e.Log.Warn(what, zap.String("stream", st.name), zap.Error(err))
	e.q.push(event{kind: evRun, fn: func(e *Engine) { e.Later(retryStep, func() { e.endStep(st) }) }})
}
