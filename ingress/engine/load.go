package engine

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// inlineRows is the budget of consumer.ReadRows on the engine's goroutine.
const inlineRows = 4096

// loading is the load of a stream that did not fit into the turn that first needed it.
type loading struct {
	read    bool // rows holds the consumers that are still to be started
	rows    []consumer.Row
	waiting []event // requests for the stream, in order
}

// loader holds the loads in progress.
type loader struct {
	all   map[*stream]struct{} // with requests waiting
	next  []*stream            // those that continue in the next turn; the others wait for a read
	bytes int                  // of all waiting requests
}

// loadStream loads the description and the consumers of a stream, and reports whether the stream can be served now. If
// the load continues in a later turn, st.loading is set, and continueLoads then reconciles the stream and resumes its
// tasks.
func (e *Engine) loadStream(st *stream) bool {
	if st.loaded || st.loading != nil || st.restoring || st.frozen || st.quarantined != "" {
		e.unloader.Touch(&st.usage)
		return st.loaded
	}
	st.loading = &loading{}
	if e.Overtime() && st.Row.Phase == record.StreamLive && !st.deferred {
		st.deferred = true
		e.loader.next = append(e.loader.next, st)
	} else if e.loadStep(st) {
		st.loading = nil
	}
	return st.loaded
}

// loadStep continues a load and reports whether it has ended, successfully or not.
func (e *Engine) loadStep(st *stream) bool {
	l := st.loading
	if st.Gone || st.loaded || (st.applied == nil && !e.loadDescription(st)) {
		return true
	}
	if !l.read {
		budget := inlineRows
		if st.isHistory() { // see loadHistory
			budget = math.MaxInt
		}
		rows, err := consumer.ReadRows(e.Store, st.Row.ID, budget)
		if errors.Is(err, consumer.ErrTooManyRows) {
			e.readInBackground(st)
			return false
		}
		if err != nil {
			e.Planner.Fatal(err)
			return true
		}
		l.read, l.rows = true, rows
	}
	l.rows = st.consumers.Load(l.rows)
	for len(l.rows) > 0 && st.isHistory() {
		l.rows = st.consumers.Load(l.rows)
	}
	st.queue.SetUnloaded(len(l.rows))
	if len(l.rows) > 0 {
		e.loader.next = append(e.loader.next, st)
		return false
	}
	if st.queue.MustCatchUp() {
		e.Post(func() { e.catchUp(st) })
		return false
	}
	st.loaded, st.report = true, nil
	e.unloader.Add(st, &st.usage)
	st.tasks.Watch(st.Plan())
	st.syncSources()
	return true
}

func (e *Engine) loadDescription(st *stream) bool {
	stored, err := e.Store.Stream(st.Row.ID)
	if errors.Is(err, record.ErrNotFound) {
		return false
	}
	if err != nil {
		e.Planner.Fatal(err)
		return false
	}
	d, err := plan.ParseStreamDescription(stored.Description)
	if err != nil {
		e.Planner.Fatal(&plan.RowError{Stream: st.Row.ID, Err: err})
		return false
	}
	if st.Plan() == nil {
		return false
	}
	st.Target = new(publish.Target)
	st.consumers = e.consumers.NewSet(&st.Stream, st.account)
	st.queue = nil
	st.useDescription(d)
	st.applied = d
	e.loadHistory(st, d.Config)
	return true
}

func (e *Engine) readInBackground(st *stream) {
	id, l := st.Row.ID, st.loading
	e.tasks.Go(func() {
		rows, err := consumer.ReadRows(e.Store, id, math.MaxInt)
		e.Post(func() {
			if err != nil {
				e.Planner.Fatal(err)
				return
			}
			l.read, l.rows = true, rows
			e.loader.next = append(e.loader.next, st)
		})
	})
}

// continueLoads works on the loads in turn for one slice of time, and handles the requests that waited for them.
func (e *Engine) continueLoads() {
	e.BeginSlice()
	for more := true; more && len(e.loader.next) > 0; more = !e.Overtime() {
		st := e.loader.next[0]
		e.loader.next = e.loader.next[1:]
		if !e.loadStep(st) {
			continue
		}
		waiting := e.endLoad(st)
		if st.loaded {
			e.reconcileStream(st)
			e.resumeTasks(st)
		}
		e.handleEvents(waiting)
	}
}

// endLoad ends the load of a stream and returns the requests that waited for it.
func (e *Engine) endLoad(st *stream) []event {
	waiting := st.loading.waiting
	st.loading = nil
	delete(e.loader.all, st)
	for i := range waiting {
		e.loader.bytes -= waiting[i].size()
	}
	return waiting
}

// deferUntilLoaded keeps a request until its stream has loaded. It returns false if the stream is not loading.
func (e *Engine) deferUntilLoaded(st *stream, ev *event) bool {
	if st.loaded || st.Gone || e.loadStream(st) || st.loading == nil {
		return false
	}
	if size := ev.size(); e.loader.bytes+size <= e.cfg.QueueBytes {
		e.loader.bytes += size
		e.loader.all[st] = struct{}{}
		st.loading.waiting = append(st.loading.waiting, *ev)
	} else {
		e.mgr.rejectOverloaded(e.Term, ev)
	}
	return true
}

// takeWaiting ends all loads with the term. It returns the requests that waited for them, for a move or in the pull gate.
func (e *Engine) takeWaiting() []event {
	all := slices.Concat(e.transit.hold.stop(), e.transit.departure.stop(), e.pullGate.waitingPulls())
	for st := range e.loader.all {
		all = append(all, e.endLoad(st)...)
	}
	return all
}

// resumeTasks resumes the background tasks of a stream that earlier leaders left unfinished.
func (e *Engine) resumeTasks(st *stream) {
	if !e.runner.HasUnfinished(st.Row.ID) || !e.loadStream(st) {
		return
	}
	rows := e.runner.TakeUnfinished(st.Row.ID)
	for i := range rows {
		if err := st.resumeTask(&rows[i]); err != nil {
			e.Log.Error("skipping background task: cannot decode its cursor", zap.String("stream", st.Row.Name),
				zap.Uint8("kind", rows[i].Kind), zap.Error(err))
		}
	}
}

func (st *stream) resumeTask(r *record.SweepRow) error {
	if r.Kind >= plan.SweepPurge && int(r.Kind) < int(plan.SweepPurge)+plan.SweepPurges {
		c, err := plan.ParsePurgeCursor(r.Cursor)
		if err != nil {
			return err
		}
		from := &record.Request{Reply: c.Reply, Deadline: c.Deadline}
		ac := st.e.mgr.Clock.LateCall(st.account, st.Row.Name, jsapi.VerbStreamPurge, from)
		st.SubmitBackground(api.ResumePurge(ac, st.purgeEnv(), r.Kind, &c))
		return nil
	}
	if r.Kind == plan.SweepSources {
		return nil // syncSources has read it
	}
	if r.Kind == plan.SweepRedrive {
		return st.resumeRedrive(r.Cursor)
	}
	if r.Kind == plan.SweepInterest {
		return st.consumers.ResumeSweep(r)
	}
	return st.tasks.Resume(r)
}

// handleDueRow runs the timer that a due row stands for. It returns false while the row's stream is loading or moving,
// or may be missing only because the directory lags.
func (e *Engine) handleDueRow(r *record.DueRow) bool {
	if e.transit.moving[r.Stream] && r.Bucket != 0 { // without one it only asks for the load
		return false
	}
	st := e.streams[r.Stream]
	if st == nil {
		return !e.dirMayLag
	}
	if !e.loadStream(st) {
		return st.loading == nil && st.quarantined == ""
	}
	switch r.Kind {
	case leader.DueAge:
		st.tasks.AgeRowDue(r.Bucket)
	case leader.DueConsumer:
		st.consumers.InactiveRowDue(r)
	}
	return true
}

// preloadStreams loads the streams that have work to do without any request: those with push consumers, a mirror or
// sources, and job queues, whose leases expire. It runs on its own goroutine at the start of a term, and first waits until
// the hub has the subscriptions for their acks.
func (e *Engine) preloadStreams() {
	found := make(map[record.StreamID]struct{})
	streamsErr := e.Store.Streams(func(row record.StoredStream) bool {
		for _, key := range [...]string{`"` + jsapi.MetaJobs + `":`, `"mirror":{`, `"sources":[`} {
			if bytes.Contains(row.Description, []byte(key)) {
				found[row.ID] = struct{}{}
			}
		}
		return true
	})
	consumersErr := e.Store.AllConsumers(func(row record.StoredConsumer) bool {
		if bytes.Contains(row.Description, []byte(`"deliver_subject":`)) { // a false match only loads a stream early
			found[row.Stream] = struct{}{}
		}
		return true
	})
	err := cmp.Or(streamsErr, consumersErr)
	if err != nil {
		e.Post(func() { e.Planner.Fatal(err) })
		return
	}
	if len(found) == 0 {
		return
	}
	select {
	case <-e.serving:
	case <-e.ctx.Done():
		return
	}
	e.Post(func() {
		e.preload = found
		for id := range found {
			if st := e.streams[id]; st != nil {
				e.preloadStream(st)
			}
		}
	})
}

// preloadStream loads a stream that preloadStreams has found, once its directory row is known.
func (e *Engine) preloadStream(st *stream) {
	if _, found := e.preload[st.Row.ID]; found && st.Row.Phase == record.StreamLive {
		delete(e.preload, st.Row.ID)
		e.loadStream(st)
	}
}

// Quiesce implements unload.Stream. A stream can be unloaded if all its state is stored and no work is in progress.
func (st *stream) Quiesce() bool {
	changing := st.Gone || st.Paused || st.busy || len(st.deleting) > 0 ||
		st.Row.Phase != record.StreamLive || st.Row.Request != nil
	// Dead jobs and records move between loaded streams. The parts of an import exist only in memory.
	pinned := st.Config().IsJobQueue() || st.Config().DeadLetterFor() != "" || st.isHistory() || st.Target.Import.Open()
	return !changing && !pinned && st.sources.Empty() && st.Settled() && !st.e.gets.Serving(&st.Stream) && st.tasks.Idle() &&
		st.consumers.Quiesce()
}

// Unload implements unload.Stream. The stream is then as in a new term, except that it keeps its timers.
func (st *stream) Unload() {
	st.e.unloader.Remove(&st.usage)
	st.consumers.Unload()
	st.consumers = st.e.noConsumers
	st.tasks.Unload()
	st.e.Planner.Forget(st.Row.ID)
	st.loaded, st.deferred = false, false
	st.applied, st.Target = nil, nil
	st.sources = nil
	st.e.mgr.counts.unloads.Add(1)
}
