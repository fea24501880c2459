package ingress

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/internal/direct"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/handover"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/maintenance"
	"github.com/holdfast-mq/holdfast/ingress/internal/metaapi"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

type eventKind uint8

const (
	evPublish eventKind = iota
	evAck
	evNext
	evAPI // call
	evRun // fn
	evEnded
	evDurable
)

// event is one thing for an engine to handle.
type event struct {
	kind   eventKind
	stream *stream
	msg    *ports.Msg
	at     time.Time // of arrival
	call   *request.Call
	fn     func(*engine)
	result plan.Result
	noted  bool // a pull that engine.received has seen
}

// size is what a client's request counts in a queue.
func (ev *event) size() int {
	if ev.kind == evAPI {
		return ports.Size(ev.call.Msg)
	}
	return ports.Size(ev.msg)
}

// account returns the account of a client's request.
func (ev *event) account() *accounts.Account {
	if ev.kind == evAPI {
		return ev.call.Account
	}
	return ev.stream.acct
}

// engine is one leadership term of one group on this node, or a part of it: see Server.Lead. All fields but the
// queue belong to the goroutine of run.
type engine struct {
	*leader.Group

	srv   *Server
	group uint32
	ctx   context.Context //nolint:containedctx // the engine's scope; cancel ends it
	q     *queue
	tasks sync.WaitGroup // work of the term on other goroutines; it ends with ctx

	cancel  context.CancelFunc
	serving chan struct{} // closed when the hub has the subscriptions of the term

	// Leader changes: see handoff.go and wake.go. Only the last two belong to the goroutine of run.
	handover     *handover.Gate // nil unless the term began with a planned transfer
	woken        atomic.Bool    // no worker still counts on a pull of an earlier leader
	transferring chan struct{}  // held by the Transfer in progress
	stepDowns    chan struct{}  // one slot per step-down in progress
	released     chan struct{}  // closed when the subscriptions have ended and the workers are told
	handoff      *handoff       // nil unless a transfer is in progress
	lastChange   time.Time      // of the last request that must not be executed twice

	expired   time.Time     // when waiting operations were last checked for their timeout
	muted     bool          // publishes are not taken in any more
	quiet     chan struct{} // closed when no operation is open; nil while nobody waits
	directory int           // where to go on with the changes of the directory
	consumers *consumer.Scheduler
	gate      *pullGate
	gets      *direct.Scheduler
	seenGets  seenGets
	runner    *maintenance.Runner
	reads     readQueue
	loader    loader
	unloader  unloader
	uploads   uploads
	reporter  reporter
	acked     []sentAck // see observeAcks
	streams   map[record.StreamID]*stream
	byName    map[directory.Key]*stream
	byNameMu  sync.RWMutex // held to write byName, and to read it on another goroutine
	wildcards []func()     // cancel the subscriptions of subscribeWildcards

	syncedInTurn bool          // see settled
	noConsumers  *consumer.Set // always empty; the streams that are not loaded share it

	// Push consumers: see push.go.
	pushing       map[record.StreamID]struct{} // streams that have some and are still to be loaded
	interestWaits atomic.Int32
	rows          ports.Rows
}

// checkEvery is how often waiting operations are checked for their timeout.
const checkEvery = 250 * time.Millisecond

func newEngine(ctx context.Context, srv *Server, group uint32, term ports.Term, store ports.Store) *engine {
	ctx, cancel := context.WithCancel(ctx)
	e := &engine{
		Group: leader.NewGroup(srv.log.With(zap.Uint32("group", group), zap.Uint64("term", term.Number())), term, store),
		srv:   srv, cancel: cancel, serving: make(chan struct{}), group: group, ctx: ctx, q: newQueue(srv.cfg.QueueBytes),
		streams: make(map[record.StreamID]*stream), byName: make(map[directory.Key]*stream),
		released: make(chan struct{}), transferring: make(chan struct{}, 1), stepDowns: make(chan struct{}, maxStepDowns),
	}
	e.Features, e.reporter, e.handover = srv.cfg.FeatureLevel, newReporter(), newHandover(e)
	e.runner = maintenance.NewRunner(e.Group, func() bool { return srv.agesTrusted(group) }, &srv.counts.firings)
	e.consumers = consumer.NewScheduler(e.Group, consumer.Config{
		Pacer: srv.pacer, AskReceived: e.askReceived,
		Version: srv.cfg.Version, Closing: srv.closing.Load, Deliveries: &srv.counts.deliveries,
		Cluster: func() *jsapi.ClusterInfo { return metaapi.Clustered(srv.rules.Cluster(group)) },
	})
	e.noConsumers = e.consumers.NewSet(nil, nil)
	e.gate = newPullGate(e)
	e.gets = direct.NewScheduler(e.Group, srv.pacer)
	e.seenGets.extend()
	e.Post = func(f func()) { e.q.push(event{kind: evRun, fn: func(*engine) { f() }}) }
	e.Quota, e.rows, e.Outages.Detached = srv.quota, store, srv.cfg.Detached
	e.Planner = plan.New(srv.cfg.Plan, e.Clock, store, e, plan.Notify{
		Ended:   func(r plan.Result) { e.q.push(event{kind: evEnded, result: r}) },
		Durable: func(tick uint64) { e.q.push(event{kind: evDurable, result: plan.Result{Tick: tick}}) },
		Background: func(work, done func()) {
			e.tasks.Go(func() {
				work()
				e.Post(done)
			})
		},
		Barrier: func() {
			e.tasks.Go(func() {
				err := term.Barrier(ctx)
				e.q.push(event{kind: evRun, fn: func(e *engine) { e.Planner.BarrierDone(err) }})
			})
		},
	})
	e.loader.all = make(map[*stream]struct{})
	e.reads.pace = srv.pacer.NewSender(func() { e.Post(e.reads.resume) })
	e.Planner.SetTimeLimit(e.Overtime)
	e.Planner.AllowIDGenerations(srv.allowsIDGenerations)
	return e
}

// run handles events until the term ends, or until it can not go on: then it returns why. Everything it started has
// ended when it returns, and has been answered.
func (e *engine) run() error {
	defer e.stop()
	defer e.consumers.Stop()
	e.BeginSlice()
	e.runner.Start(e.look)
	timer := time.NewTimer(0)
	defer timer.Stop()
	changed := e.srv.meta.Changed()
	e.syncDirectory()
	e.subscribeWildcards()
	e.tasks.Go(e.resumePush)
	known := e.directory
	if e.handover != nil {
		e.tasks.Go(func() { e.handover.Run(e.ctx, e.serving) })
	}
	e.tasks.Go(func() {
		if e.confirmSubscriptions() {
			e.wakeWorkers(known)
		}
	})
	var evs []event
	for {
		select {
		case <-e.ctx.Done():
			return nil
		case <-changed:
			changed = e.srv.meta.Changed()
			e.syncDirectory()
		case <-e.q.wake:
		case <-timer.C:
		}
		evs = e.q.take(evs)
		e.turn(evs)
		if err := e.Planner.Err(); err != nil {
			return err
		}
		timer.Reset(e.sleep())
	}
}

// turn handles the events that have come and continues what waits. Each phase gets a slice of time, in which streams
// take turns.
func (e *engine) turn(evs []event) {
	began := time.Now()
	e.Clock.Turn()
	e.unloader.turn, e.syncedInTurn = e.Arrived(began), false
	e.BeginSlice()
	e.handle(evs)
	e.observeAcks()
	e.expire(began)
	e.continueLoads()
	e.answerReads()
	e.gets.Continue()
	if e.handoff == nil {
		e.BeginSlice()
		e.Tick()
		e.BeginSlice()
		e.consumers.WakeReady()
	}
	e.BeginSlice()
	e.Planner.Flush()
	e.observeAcks()
	e.unloadIdle()
	e.resumeUploads(began)
	e.lookQuiet()
	e.checkDrained()
	if observe := e.srv.cfg.ObserveTurn; observe != nil {
		observe(time.Since(began))
	}
}

func (e *engine) handle(evs []event) {
	leading := e.Term.Check() == nil
	e.observeOutages(leading)
	for i := range evs {
		ev := &evs[i]
		if ev.kind == evPublish && e.await(ev.stream, ev) || e.handoff != nil && e.park(ev) {
			continue
		}
		switch ev.kind {
		case evPublish:
			e.publish(ev, leading)
		case evAck:
			e.ack(ev)
		case evNext:
			e.next(ev)
		case evAPI:
			e.request(ev.call)
		case evRun:
			ev.fn(e)
		case evEnded:
			e.Planner.Ended(ev.result)
		case evDurable:
			for _, op := range e.Planner.Durable(ev.result.Tick) {
				if d, ok := op.(interface{ Durable() }); ok {
					d.Durable()
				}
			}
		}
	}
}

func (e *engine) publish(ev *event, leading bool) { //nolint:revive // flag-parameter: asked once a batch
	st := ev.stream
	m := ev.msg
	e.srv.counts.publishes.Add(1)
	if !leading {
		e.srv.unplanned(ev)
		return
	}
	if st.Gone || !e.load(st) {
		e.refuse(st, m.Reply)
		return
	}
	op := publish.New(st.Target, replier{st}, &record.Message{
		Subject: m.Subject, Header: m.Header, Payload: m.Data,
	}, m.Reply)
	if st.closed != nil {
		op.Refuse(st.closed)
		return
	}
	if op.HasUnknownHeader() {
		e.noteUnknownHeader(st, m.Header)
	}
	op.Arrived, op.Lane = e.Arrived(ev.at), st.Row.ID
	if !e.admitPublish(st.acct.Name, m.Reply, op.Base()) {
		st.acct.CountRejected()
		op.Refuse(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return
	}
	op.CountUnacked(&st.unacked)
	e.Planner.Submit(op)
}

// refuse answers a publish to a stream that is being deleted, or can not be read.
func (e *engine) refuse(st *stream, reply string) {
	err := jsapi.NewError(jsapi.CodeStreamNotFound)
	if e.Planner.Err() != nil {
		err = jsapi.WithText(jsapi.CodeClusterNotAvail, publish.TextNotStored)
	}
	st.acct.Send(reply, nil, jsapi.AppendPubError(nil, st.Row.Name, err))
}

// expire answers what has waited for too long, now and then.
func (e *engine) expire(now time.Time) {
	if now.Sub(e.expired) < checkEvery {
		return
	}
	e.expired = now
	e.Planner.Expire(e.Arrived(now.Add(-time.Duration(e.Planner.Config().Timeout))))
}

// callTask works on an API call on another goroutine. It counts in the group's budget
// until that has ended. It is false, and the call is answered, if there is no room.
func (e *engine) callTask(ac *api.Call, f func()) bool {
	size := len(ac.Body) + leader.EventOverhead
	if !e.Planner.Admit(size) {
		ac.Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return false
	}
	ac.Fence = nil // what it says of group 0 rests on what is applied
	e.tasks.Go(func() {
		f()
		e.q.push(event{kind: evRun, fn: func(e *engine) { e.Planner.Release(size) }})
	})
	return true
}

// sleep is how long the loop may wait for an event.
func (e *engine) sleep() time.Duration {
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
	if e.tooManyLoaded() {
		d = min(d, e.untilUnload())
	}
	if next := e.Timers.Next(); next != 0 {
		d = min(d, max(time.Duration(next-e.Term.Now()), 0))
	}
	return d
}

// blockedWait is how long deliveries wait for a lease that is not valid.
const blockedWait = 10 * time.Millisecond

// stop ends what the term began: subscriptions first, so that no request reaches
// an engine that can not answer, then the answers that are still owed.
// During a handoff the subscriptions outlive the term: see release.
func (e *engine) stop() {
	e.reads.resume()
	for c := range e.reads.lanes.All() {
		e.srv.held.Hold(c)
	}
	e.gets.Stop()
	if e.handoff != nil {
		e.stopForHandoff()
		return
	}
	defer close(e.released)
	e.unsubscribe()
	for _, ev := range append(e.takeWaiting(), e.q.close()...) {
		switch ev.kind {
		case evEnded:
			e.Planner.Ended(ev.result) // what is known is told
		case evPublish:
			e.srv.unplanned(&ev)
		case evAPI:
			e.srv.held.Hold(ev.call)
		case evNext:
			ev.stream.turnAway(ev.msg)
		default: // for a term that is over
		}
	}
	for _, st := range e.streams {
		st.consumers.Leave()
	}
	e.Planner.Stop()
	e.cancel()
	e.tasks.Wait()
}

// Gather implements plan.Listener.
func (e *engine) Gather(tick uint64) { e.consumers.Gather(tick) }

// Applied implements plan.Listener.
func (e *engine) Applied(tick uint64) { e.consumers.Applied(tick) }

// Failed implements plan.Listener.
func (e *engine) Failed(tick uint64) { e.consumers.Failed(tick) }

// Rebuilt implements plan.Listener.
func (e *engine) Rebuilt() {
	for _, st := range e.streams {
		st.consumers.Unhush()
		if st.loaded {
			st.meter(st.Plan())
		}
		if st.ChangedAt > e.Planner.AppliedTick() {
			st.ChangedAt = 0
			st.use(st.shown)
			st.consumers.Restore()
		}
		st.consumers.ReloadJobs()
	}
}

// Stored implements plan.Listener.
func (e *engine) Stored(s *plan.Stream) {
	if st := e.streams[s.ID]; st != nil {
		st.meter(s)
		st.stored(s)
	}
}

// Removed implements plan.Listener.
func (e *engine) Removed(s *plan.Stream, seq uint64, subject string) {
	if st := e.streams[s.ID]; st != nil {
		st.consumers.Removed(seq, subject)
	}
}
