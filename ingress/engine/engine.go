package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/engine/unload"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/groupcommit"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/ingress/stream/direct"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/maintenance"
	"github.com/holdfast-mq/holdfast/ingress/stream/source"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Engine is one leadership term of one group on this node. After a failure a term may get a second engine; see
// Manager.Lead. Unless a comment says otherwise, its fields belong to the goroutine of run.
type Engine struct {
	*leader.Group

	mgr    *Manager
	cfg    ports.Config // of this term
	group  uint32
	ctx    context.Context //nolint:containedctx // the engine's scope; cancel ends it
	events *queue
	tasks  sync.WaitGroup // the term's other goroutines; they end with ctx

	cancel  context.CancelFunc
	serving chan struct{} // closed when the hub has the subscriptions of the term

	// Leader changes: see transfer.go and wake.go. Only the last two belong to the goroutine of run.
	handover     *handover.Gate // nil unless the term began with a planned transfer
	woken        atomic.Bool    // true once no worker waits on a pull of an earlier leader, or is about to replace one
	transferring chan struct{}  // held by the Transfer in progress
	stepDowns    chan struct{}  // one slot per step-down in progress
	released     chan struct{}  // closed when the subscriptions have ended and the workers are notified
	handoff      *handoff       // nil unless a transfer is in progress
	lastChange   time.Time      // of the last request that must not be executed twice

	expiryChecked time.Time     // when waiting operations were last checked for their timeout
	draining      bool          // the stream subjects are unsubscribed; see Manager.Settle
	idle          chan struct{} // closed when no operation is open; nil unless Settle waits
	dirPosition   int           // position in the directory's journal of changes
	dirMayLag     bool          // until catchUpDirectory has run
	consumers     *consumer.Scheduler
	jobQueues     *jobqueue.Group
	commits       *groupcommit.Policy
	pullGate      *pullGate
	gets          *direct.Scheduler
	seenGets      seenGets
	runner        *maintenance.Runner
	evictor       *history.Evictor
	sources       *source.Scheduler
	reads         readQueue
	loader        loader
	quarantine    *quarantine // shared by the engines of the term
	unloader      *unload.Policy
	uploads       uploads
	reporter      reporter
	latencies     ackLatencies
	layout        *termLayout
	transit       *transit
	streams       map[record.StreamID]*stream
	byName        map[directory.Key]*stream
	byNameMu      sync.RWMutex // held to write byName, and to read it on another goroutine
	wildcards     []func()     // cancel the subscriptions of subscribeWildcards

	syncedInTurn bool          // see endStep
	noConsumers  *consumer.Set // always empty; the streams that are not loaded share it

	// Push consumers and job queues: see preloadStreams and deferForInterest.
	preload       map[record.StreamID]struct{} // the streams that are still to be loaded
	interestWaits atomic.Int32
	observeTurn   func(time.Duration)
}

// checkEvery is how often waiting operations are checked for their timeout.
const checkEvery = 250 * time.Millisecond

func newEngine(ctx context.Context, mgr *Manager, group uint32, term plan.Term, store plan.Store) *Engine {
	ctx, cancel := context.WithCancel(ctx)
	log := mgr.cfg.Logger.With(zap.Uint32("group", group), zap.Uint64("term", term.Number()))
	cfg := mgr.cfg.ForTerm(*mgr.cfg)
	e := &Engine{
		Group: leader.NewGroup(log, term, store), cfg: cfg,
		mgr: mgr, cancel: cancel, serving: make(chan struct{}), group: group, ctx: ctx, events: newQueue(cfg.QueueBytes),
		streams: make(map[record.StreamID]*stream), byName: make(map[directory.Key]*stream),
		released: make(chan struct{}), transferring: make(chan struct{}, 1), stepDowns: make(chan struct{}, maxStepDowns),
	}
	e.Features = leader.Features{Current: mgr.cfg.FeatureLevel, Hold: mgr.cfg.FeatureLevelHold}
	e.reporter = newReporter()
	e.handover = newHandover(e)
	e.AgesTrusted = func() bool { return mgr.cfg.AgesTrusted(group) }
	e.runner = maintenance.NewRunner(e.Group, e.AgesTrusted, &mgr.counts.firings)
	e.evictor = history.NewEvictor(e.Group, e.findEvictable, &mgr.counts.recordsEvicted)
	e.consumers = consumer.NewScheduler(e.Group, consumer.Config{
		Pacer: mgr.Pacer, AskReceived: e.askReceived,
		Version: mgr.cfg.Version, Closing: mgr.closing.Load, Deliveries: &mgr.counts.deliveries,
		Cluster: func() *jsapi.ClusterInfo { return metaapi.Clustered(mgr.Rules.Cluster(group)) },
	})
	e.jobQueues = jobqueue.NewGroup(e.Group, jobqueue.Config{
		History: history.Env{Find: e.findHistory, Dropped: &mgr.counts.recordsDropped, Evictor: e.evictor},
		Streams: siblings{e}, Peers: processPeers{e}, DiskSpare: mgr.cfg.DiskSpare, MarkErased: e.markErased,
	})
	e.noConsumers = e.consumers.NewSet(nil, nil)
	e.pullGate = newPullGate(e)
	e.uploads = newUploads(e)
	e.layout = newTermLayout(e)
	e.latencies = ackLatencies{group: e.Group, observe: mgr.cfg.ObservePublish}
	e.unloader = unload.New(e.Group, cfg.MaxLoadedStreams)
	e.gets = direct.NewScheduler(e.Group, mgr.Pacer)
	e.seenGets.extendMemory()
	e.sources = source.NewScheduler(e.Group, source.Config{Budget: cfg.QueueBytes, Go: e.tasks.Go})
	e.Post = func(f func()) { e.events.push(event{kind: evRun, fn: func(*Engine) { f() }}) }
	e.Quota = mgr.Quota
	e.observeTurn = cfg.TurnObserver(group)
	e.Outages.Detached = mgr.cfg.Detached
	e.Planner = plan.New(cfg.Plan, e.Clock, store, e, plan.Notify{
		Ended: func(r plan.Result) { e.events.push(event{kind: evEnded, result: r}) },
		Durable: func(envelopeNumber uint64) {
			e.events.push(event{kind: evDurable, result: plan.Result{Tick: envelopeNumber}})
		},
		Background: func(work, done func()) {
			e.tasks.Go(func() {
				work()
				e.Post(done)
			})
		},
		Barrier: func() {
			e.tasks.Go(func() {
				err := term.Barrier(ctx)
				e.events.push(event{kind: evRun, fn: func(e *Engine) { e.Planner.BarrierDone(err) }})
			})
		},
	})
	e.loader.all = make(map[*stream]struct{})
	e.reads.pace = mgr.Pacer.NewSender(func() { e.Post(e.reads.resumePaused) })
	e.Planner.SetTimeLimit(e.Overtime)
	started := time.Now()
	e.commits = groupcommit.New(func() time.Duration { return time.Since(started) })
	e.Acks = &e.commits.Acks
	if cfg.Plan.InFlight == 0 {
		e.Planner.SetCommitPolicy(e.commits)
	}
	e.transit = newTransit(e, store)
	return e
}

// run handles events until the term ends, or returns the error that prevents it from continuing. When it returns, its
// goroutines have ended, and every request has a reply or has been passed on.
func (e *Engine) run() error {
	defer e.stop()
	defer e.consumers.Stop()
	e.BeginSlice()
	e.dirMayLag = true
	e.runner.Start(e.handleDueRow)
	timer := time.NewTimer(0)
	defer timer.Stop()
	changed := e.mgr.Meta.Changed()
	e.syncDirectory()
	e.subscribeWildcards()
	e.tasks.Go(e.preloadStreams)
	e.tasks.Go(e.adviseNewTerm)
	e.transit.start()
	known := e.dirPosition
	if e.handover != nil {
		e.tasks.Go(func() { e.handover.Run(e.ctx, e.serving) })
	}
	e.tasks.Go(func() {
		if e.confirmSubscriptions() {
			e.wakeAfterLeaderChange(known)
		}
	})
	var evs []event
	for {
		select {
		case <-e.ctx.Done():
			return nil
		case <-changed:
			changed = e.mgr.Meta.Changed()
			e.syncDirectory()
		case <-e.events.wake:
		case <-e.Clock.TimelineChanged():
		case <-timer.C:
		}
		evs = e.events.take(evs)
		e.runTurn(evs)
		if err := e.Planner.Err(); err != nil {
			return err
		}
		wait := e.maxWait()
		if remaining, waiting := e.commits.Remaining(); waiting {
			wait = min(wait, remaining)
		}
		timer.Reset(wait)
	}
}

// runTurn handles new events and continues waiting work. Each phase gets a time slice, in which streams take turns.
func (e *Engine) runTurn(evs []event) {
	began := time.Now()
	e.Clock.Turn()
	e.unloader.BeginTurn(began)
	e.syncedInTurn = false
	e.BeginSlice()
	e.handleEvents(evs)
	e.latencies.observeAcks()
	e.expireOperations(began)
	e.continueLoads()
	e.answerReads()
	e.gets.Continue()
	if e.handoff == nil {
		e.BeginSlice()
		e.runner.FollowOffset()
		e.Tick()
		e.BeginSlice()
		e.consumers.WakeReady()
	} else if e.handoff.drained != nil {
		e.jobQueues.SaveStats()
	}
	e.BeginSlice()
	e.Planner.Flush()
	e.latencies.observeAcks()
	e.unloader.UnloadIdle()
	e.uploads.resumeUploads(began)
	e.notifyIfIdle()
	e.checkDrained()
	e.transit.departure.checkQuiet()
	e.observeTurn(time.Since(began))
}

func (e *Engine) handleEvents(evs []event) {
	leading := e.Term.Check() == nil
	e.observeOutages(leading)
	for i := range evs {
		ev := &evs[i]
		if ev.stream != nil && ev.stream.Paused && e.transit.divert(ev) {
			continue
		}
		deferred := ev.kind == evPublish && e.deferUntilLoaded(ev.stream, ev)
		if deferred || (e.handoff != nil && e.parkEvent(ev)) {
			continue
		}
		switch ev.kind {
		case evPublish:
			if ev.stream == e.transit.hold.stream {
				e.transit.hold.take(ev)
				continue
			}
			e.commits.Received()
			e.handlePublish(ev, leading)
		case evAck:
			e.commits.Received()
			e.handleAck(ev)
		case evPull:
			e.handlePull(ev)
		case evAPI:
			e.commits.Received()
			e.scheduleCall(ev.call)
		case evRun:
			ev.fn(e)
		case evEnded:
			e.Planner.Ended(ev.result)
		case evDurable:
			e.handleDurable(ev)
		}
	}
}

func (e *Engine) handleDurable(ev *event) {
	for _, op := range e.Planner.Durable(ev.result.Tick) {
		if d, ok := op.(interface{ Durable() }); ok {
			d.Durable()
		}
	}
}

// expireOperations fails the operations that have timed out. It checks at most once per checkEvery.
func (e *Engine) expireOperations(now time.Time) {
	if now.Sub(e.expiryChecked) < checkEvery {
		return
	}
	e.expiryChecked = now
	e.Planner.Expire(e.Arrived(now.Add(-time.Duration(e.Planner.Config().Timeout))))
}

// maxWait is how long the loop may wait for an event.
func (e *Engine) maxWait() time.Duration {
	switch {
	case e.Planner.Runnable(), e.reads.lanes.Len() > 0, e.gets.Ready(), len(e.loader.next) > 0:
		return 0
	case e.consumers.Blocked(), e.handoff != nil:
		return blockedWait
	case e.consumers.Ready():
		return 0
	}
	d := time.Hour
	if e.Planner.Held() > 0 || !e.Planner.Idle() || !e.Outages.Serving() {
		d = checkEvery
	}
	if e.unloader.OverLimit() {
		d = min(d, e.unloader.UntilSearch())
	}
	if next := e.Timers.Next(); next != 0 {
		d = min(d, max(time.Duration(next-e.Term.Now()), 0))
	}
	return d
}

// blockedWait is how often blocked deliveries check whether the lease is valid again.
const blockedWait = 10 * time.Millisecond

// stop ends the term. It unsubscribes first, so that no request reaches an engine that cannot reply, and then replies to
// the waiting requests. During a transfer the subscriptions outlive the term: see finishHandoff.
func (e *Engine) stop() {
	e.reads.resumePaused()
	for c := range e.reads.lanes.All() {
		e.mgr.Held.Hold(c)
	}
	e.gets.Stop()
	if e.handoff != nil {
		e.stopForHandoff()
		return
	}
	defer close(e.released)
	e.unsubscribe()
	for _, ev := range append(e.takeWaiting(), e.events.close()...) {
		switch ev.kind {
		case evEnded:
			e.Planner.Ended(ev.result) // reply to the operations whose outcome is known
		case evPublish:
			e.mgr.addToLimbo(&ev)
		case evAPI:
			e.mgr.Held.Hold(ev.call)
		case evPull:
			ev.stream.endLatePull(ev.msg)
		default: // internal events of the term that has ended
		}
	}
	for _, st := range e.streams {
		st.consumers.Leave()
		st.queue.Leave()
		st.batches.Close()
	}
	e.Planner.Stop()
	e.cancel()
	e.tasks.Wait()
}

// Gather implements plan.Listener.
func (e *Engine) Gather(envelopeNumber uint64) { e.consumers.Gather(envelopeNumber) }

// Applied implements plan.Listener.
func (e *Engine) Applied(envelopeNumber uint64) {
	e.jobQueues.Applied(envelopeNumber)
	e.consumers.Applied(envelopeNumber)
}

// Failed implements plan.Listener.
func (e *Engine) Failed(envelopeNumber uint64) { e.consumers.Failed(envelopeNumber) }

// Rebuilt implements plan.Listener.
func (e *Engine) Rebuilt() {
	e.jobQueues.Rebuilt()
	for _, st := range e.streams {
		st.consumers.Unhush()
		st.saved.Reload()
		if st.loaded {
			st.reportSize(st.Plan())
			history.Rebuilt(st.Plan())
			st.sources.Rebuilt()
			if st.isHistory() || st.sources != nil {
				st.tasks.ForgetAgeRow()
			}
		}
		if st.ChangedAt > e.Planner.AppliedEnvelope() {
			st.ChangedAt = 0
			st.useDescription(st.applied)
			st.consumers.Restore()
		}
		st.queue.Reload()
	}
}

// Stored implements plan.Listener.
func (e *Engine) Stored(s *plan.Stream) {
	if st := e.streams[s.ID]; st != nil {
		st.notifyStored(s)
	}
}

// Resized implements plan.Listener. A client that has the reply to a purge must find that space free in other groups too.
func (e *Engine) Resized(s *plan.Stream) {
	if st := e.streams[s.ID]; st != nil {
		st.reportSize(s)
	}
}

// Removed implements plan.Listener.
func (e *Engine) Removed(s *plan.Stream, seq uint64, subject string) {
	if st := e.streams[s.ID]; st != nil {
		st.consumers.Removed(seq, subject)
	}
}

// observeOutages records whether workers can reach this engine now. leading is whether its lease is valid.
func (e *Engine) observeOutages(leading bool) {
	subscribed := false
	select {
	case <-e.serving:
		subscribed = true
	default:
	}
	e.Outages.Observe(leader.Health{
		Now: e.Clock.Now(), Serving: leading && subscribed && e.handoff == nil,
		Committing: !e.Planner.Idle(), Applied: e.Planner.AppliedEnvelope(), NextTimer: e.Timers.Next(),
	})
}
