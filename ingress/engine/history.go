package engine

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A job can end in any operation of its queue, and its record goes into the same envelope. A history stream is therefore
// loaded with its queue, in one step, and stays loaded.

// loadHistory loads the history stream that a configuration of st names. It must not be called during Op.Plan.
func (e *Engine) loadHistory(st *stream, cfg *jsapi.StreamConfig) {
	key := directory.Key{Account: st.Row.Account, Name: cfg.History()}
	if key.Name == "" {
		return
	}
	if e.byName[key] == nil { // a new leader takes over the rows one by one
		if row, ok := e.mgr.Dir.Cached(key); ok && e.ownsRow(&row) {
			e.applyRow(key, &row, true)
		}
	}
	h := e.findSibling(&st.Stream, key.Name)
	if h == nil || h.applied != nil || h.frozen || h.quarantined != "" {
		return
	}
	if h.loading == nil {
		h.loading = &loading{}
		e.loader.next = append(e.loader.next, h) // which also completes the load of a stream that is not a history
	}
	if e.loadDescription(h) && h.isHistory() {
		e.loadStep(h)
	}
}

// isHistory reports whether a stream whose description is loaded is a history stream.
func (st *stream) isHistory() bool { return st.Config().HistoryFor() != "" }

// findHistory implements history.Env.Find. It accepts a stream whose creation this node has not yet seen completed.
func (e *Engine) findHistory(queue *leader.Stream, name string) *leader.Stream {
	h := e.byName[directory.Key{Account: queue.Row.Account, Name: name}]
	switch {
	case h == nil || h.Gone || h.Row.Phase == record.StreamDeleting:
		return nil
	case !h.loaded:
		if h.loading == nil && h.Row.Phase == record.StreamLive { // its row reached this node after the queue had loaded
			e.Post(func() { e.loadStream(h) })
		}
		return nil
	}
	return &h.Stream
}

// EvictRecords passes the request of a history.Watcher to a group, and reports whether this node leads it.
func (mgr *Manager) EvictRecords(group uint32, r *history.Request) bool {
	e := mgr.Engine(group)
	if e == nil {
		return false
	}
	e.Post(func() {
		for _, id := range r.Streams {
			if st := e.streams[id]; st != nil && st.Row.Phase == record.StreamLive {
				e.loadStream(st) // its queue may be gone
			}
		}
		if e.handoff == nil {
			e.evictor.Handle(r)
		}
	})
	return true
}

// findEvictable is the lookup of history.NewEvictor.
func (e *Engine) findEvictable(id record.StreamID) *leader.Stream {
	st := e.streams[id]
	if st == nil || !st.loaded || st.Gone || st.Paused || !st.isHistory() || st.Plan() == nil {
		return nil
	}
	return &st.Stream
}

// notes returns the problems of a loaded stream, or nil.
func (st *stream) notes() *jsapi.StreamNotes {
	if st.isHistory() && st.Plan() != nil {
		if warning := cmp.Or(history.Warning(&st.Stream), history.LimitWarning(&st.Stream)); warning != "" {
			return &jsapi.StreamNotes{IgnoredHeaders: []string{}, Warnings: []string{warning}}
		}
	}
	if s := st.queue.Summary(); s.Rejected > 0 || st.queue.OutputBytes() > 0 {
		return &jsapi.StreamNotes{
			IgnoredHeaders: []string{}, Warnings: []string{}, RejectedPublishes: s.Rejected, LastRejection: s.LastRejection,
			OutputBytes: st.queue.OutputBytes(),
		}
	}
	return st.ignored.notes()
}

// RecordsEvicted returns how many records of jobs the engines removed early.
func (mgr *Manager) RecordsEvicted() uint64 { return mgr.counts.recordsEvicted.Load() }

// RecordsDropped returns how many records of jobs the engines could not store.
func (mgr *Manager) RecordsDropped() uint64 { return mgr.counts.recordsDropped.Load() }
