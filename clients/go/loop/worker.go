package loop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	// stopWait is how long handlers get to return after the grace period, and confirmWait how long their outcomes are
	// repeated. With the default grace, a shutdown thus fits the 30 s that Kubernetes allows.
	stopWait    = 2 * time.Second
	confirmWait = 3 * time.Second
	// DefaultGrace is the grace period of a worker whose user has chosen none.
	DefaultGrace = 25 * time.Second
)

// Config has the settings of a [Worker].
type Config struct {
	// Queue appears in errors. Name appears in the info of the worker's jobs.
	Queue, Name string
	// Slots returns the most jobs that run at once. It must not block.
	Slots func() int
	// Limit, if not nil, lowers that number for a time. The jobs of ordinary pulls that are open already still start. It is
	// never called concurrently.
	Limit func() int
	// Grace is how long running jobs may continue after the shutdown has begun.
	Grace time.Duration
	// OutlastOutages keeps a job running when its lease cannot be renewed.
	OutlastOutages bool
	// AbandonAfter is how long a handler gets to return after it was told to stop. The default is 15 seconds.
	AbandonAfter time.Duration
	// AwaitsHandlers makes a shutdown wait until each handler has returned or is abandoned. Otherwise a job goes back to the
	// queue soon after the grace period, although its handler still runs.
	AwaitsHandlers bool
	// GivesUp makes the worker fail once it has had too many hung handlers for a minute.
	GivesUp bool
}

// An Owner connects a [Worker] to a program. Its methods may be called concurrently.
type Owner interface {
	// Describe returns the consumer's settings. The worker calls it at its start, and after any sign that the consumer was
	// deleted or edited. An error stops the worker, unless it is marked with [Temporary].
	Describe(ctx context.Context) (*Consumer, error)
	// Accept returns the lease of a new job, on which it has called [Lease.Attach] and [Lease.Begin]. It returns nil if it
	// cannot run the job, and has sent the reply that says so.
	Accept(delivery Delivery) *Lease
	// NoteHealth is called several times a second between the start and the shutdown, and whenever else there is a problem.
	// problem is why the worker cannot take jobs, or nil.
	NoteHealth(problem error)
	// NoteShutdown is called when the shutdown begins, with the number of running jobs.
	NoteShutdown(running int)
	// Warn reports a problem that does not stop the worker.
	Warn(err error)
	// Abort reports that the worker cannot continue. It must end the context of [Worker.Run].
	Abort(err error)
}

// A Consumer has the settings by which a worker pulls and replies.
type Consumer struct {
	// Stream and Name are the tokens in the consumer's subjects.
	Stream, Name string
	AckWait      time.Duration
	// MaxBatch and MaxExpires limit a pull, unless they are 0.
	MaxBatch   int
	MaxExpires time.Duration
	// Plain is true if the stream is no job queue. It then takes only JetStream's replies, one in each message, and leases
	// nothing ahead.
	Plain bool
	Pull  PullOptions
}

type temporaryError struct{ error }

func (e temporaryError) Unwrap() error { return e.error }

// Temporary marks an error of [Owner.Describe] after which the worker tries again. Meanwhile it is not ready.
func Temporary(err error) error { return temporaryError{err} }

func isTemporary(err error) bool { return errors.As(err, new(temporaryError)) }

// A Worker runs the jobs of one consumer. keepPulling asks for jobs, handleMessage starts each in a goroutine, keepLeases
// renews their leases, and a replyLane sends their outcomes.
type Worker struct {
	config   Config
	conn     *transport.Conn
	owner    Owner
	consumer atomic.Pointer[Consumer]
	baseCtx  context.Context //nolint:containedctx // that of Run, without its end, for the replies of a shutdown
	inbox    string
	health   workerHealth
	// wake is signalled when a slot is free, a pull is over or replies are answered.
	wake chan struct{}
	// handoff passes a job to an idle goroutine, whose stack has grown already.
	handoff chan *Lease
	// cancelled is closed when the shutdown begins, and stopped when it has ended.
	cancelled <-chan struct{}
	stopped   chan struct{}
	halted    atomic.Bool
	// starting counts the jobs that have a slot, and whose goroutines have not run yet.
	starting transport.Latch
	// pullMu is held while pulls are sent, so that they leave in the order of Worker.pulls.
	pullMu sync.Mutex
	// limitMu is held during a call of Config.Limit.
	limitMu sync.Mutex

	replies    atomic.Pointer[replyLane]
	unanswered atomic.Int64
	// mayHaveChanged is set if the consumer may have been deleted or edited.
	mayHaveChanged atomic.Bool
	pingSince      atomic.Pointer[time.Time] // nil unless a ping is unanswered

	mu          sync.Mutex
	running     map[*Lease]struct{}
	withheld    int    // the slots that Config.Limit has taken away, as of the last pull
	pulls       []pull // oldest first
	pullCount   int    // makes their inboxes unique
	pausedUntil time.Time
	budget      pullBudget
	ahead       lookahead
	freezes     freezes
	abandoned   []*Lease // whose handlers still run
	closing     bool
}

// New returns a worker that has not started yet.
func New(conn *transport.Conn, config Config, owner Owner) *Worker {
	w := &Worker{
		config: config, conn: conn, owner: owner, running: map[*Lease]struct{}{},
		wake: make(chan struct{}, 1), handoff: make(chan *Lease), stopped: make(chan struct{}),
	}
	w.health.phase.set(errStarting)
	return w
}

// Run is the life of a worker: it finds the consumer, pulls jobs until ctx ends, and shuts down.
func (w *Worker) Run(ctx context.Context) {
	w.baseCtx, w.cancelled = context.WithoutCancel(ctx), ctx.Done()
	defer close(w.stopped)
	go w.watchHealth()
	go w.conn.WatchWorker(w.stopped)

	if err := w.findConsumer(ctx); err != nil {
		if ctx.Err() == nil {
			w.owner.Abort(err)
		}
		return
	}
	w.inbox = w.conn.NewInbox() + "."
	unsubscribe, err := w.conn.Listen(w.inbox+"*", w.handleMessage)
	if err != nil {
		w.owner.Abort(fmt.Errorf("holdfast: subscribing for jobs: %w", err))
		return
	}
	w.health.phase.set(nil)
	w.mu.Lock()
	w.freezes.seen = time.Now() // the first pull precedes the first tick
	w.mu.Unlock()
	go w.keepLeases()
	if err := w.keepPulling(ctx); err != nil {
		w.owner.Abort(err)
	}
	w.shutDown(unsubscribe)
}

// findConsumer reads the consumer's settings for the first time.
func (w *Worker) findConsumer(ctx context.Context) error {
	for {
		err := w.readConsumer(ctx)
		if !isTemporary(err) || !transport.Sleep(ctx, tick) {
			return err
		}
		if w.conn.CheckReady() == nil {
			w.health.phase.set(err)
		}
	}
}

func (w *Worker) readConsumer(ctx context.Context) error {
	consumer, err := w.owner.Describe(ctx)
	if err == nil {
		w.consumer.Store(consumer)
	}
	return err
}

// Halt tells the worker that its leases are gone, as when the consumer is deleted. Its shutdown then has no grace period,
// stops the jobs with [ErrLeaseLost], and repeats no replies.
func (w *Worker) Halt() { w.halted.Store(true) }

// shutDown waits for the running jobs during the grace period, stops and returns the remaining ones, and then waits until
// the server has answered the replies.
func (w *Worker) shutDown(unsubscribe func(time.Duration)) {
	graceEnd := time.Now().Add(w.config.Grace)
	w.mu.Lock()
	w.closing = true
	running := len(w.running)
	w.mu.Unlock()
	w.health.phase.set(errStopping)
	w.returnHeld(time.Now())
	w.owner.NoteShutdown(running)
	unsubscribe(max(w.config.Grace, transport.AnswerTimeout))

	idle := func() bool { return len(w.runningJobs()) == 0 }
	w.waitUntil(graceEnd, func() bool { return (idle() && len(w.keptJobs()) == 0) || w.halted.Load() || w.isConnClosed() })
	w.stopHandlers()
	w.waitUntil(time.Now().Add(stopWait), idle)
	for _, l := range w.runningJobs() {
		l.interrupt()
	}
	for _, l := range w.keptJobs() {
		l.sendPendingNak()
	}
	confirmEnd := time.Now().Add(max(time.Until(graceEnd), confirmWait))
	w.waitUntil(confirmEnd, func() bool { return w.unanswered.Load() == 0 })
	if count := w.unanswered.Load(); count > 0 {
		w.owner.Warn(fmt.Errorf("%w: stopping with %d replies, whose jobs may run again", transport.ErrUnconfirmed, count))
	}
}

// stopHandlers ends the contexts of the running jobs. It waits for their handlers if the worker is configured to.
func (w *Worker) stopHandlers() {
	for _, l := range w.runningJobs() {
		if w.halted.Load() {
			l.StopIfRunOver(AnswerStopped)
		} else {
			l.Stop(ErrShutdown)
		}
	}
	haveReturned := func() bool {
		return !slices.ContainsFunc(w.runningJobs(), func(l *Lease) bool { return !l.Ended.Load() })
	}
	for w.config.AwaitsHandlers && !haveReturned() {
		w.waitUntil(time.Now().Add(time.Hour), haveReturned)
	}
}

// Draining reports whether the worker is shutting down.
func (w *Worker) Draining() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.closing
}

func (w *Worker) isConnClosed() bool {
	err := w.conn.CheckReady()
	return err != nil && !errors.Is(err, transport.ErrTemporary)
}

func (w *Worker) waitUntil(deadline time.Time, done func() bool) {
	for !done() && time.Now().Before(deadline) {
		select {
		case <-w.wake:
		case <-time.After(min(tick, time.Until(deadline))):
		}
	}
}

// sleepUnlessStopped waits for d, and reports whether the worker is still running.
func (w *Worker) sleepUnlessStopped(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-w.stopped:
		return false
	}
}

func (w *Worker) signalWake() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// runningJobs returns the jobs that have a slot.
func (w *Worker) runningJobs() []*Lease {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.running))
}

// dispatchJob passes a job that has a slot to an idle goroutine, or else to a new one.
func (w *Worker) dispatchJob(l *Lease) {
	select {
	case w.handoff <- l:
	default:
		go w.serveJobs(l)
	}
}

func (w *Worker) serveJobs(l *Lease) {
	for {
		for l != nil {
			l = w.runJob(l)
		}
		select {
		case l = <-w.handoff:
		case <-w.stopped:
			return
		}
	}
}

// runJob runs a job that has a slot, and returns the held job that takes over the slot, or nil.
func (w *Worker) runJob(l *Lease) (next *Lease) {
	if l.hasSlot {
		w.starting.Add(-1)
	}
	mayStart := !l.isAhead || w.mayStartAhead(l)
	mayStart = mayStart && w.renewBeforeStart(l)
	began, returned := time.Now(), false
	defer func() { // also after runtime.Goexit
		took := time.Since(began)
		w.mu.Lock()
		delete(w.running, l)
		if mayStart {
			addToAverage(&w.ahead.handler, took)
		} else {
			w.ahead.pause()
		}
		if returned {
			next = w.takeHeld()
		}
		if l.abandoned {
			w.setAbandoned(slices.DeleteFunc(w.abandoned, func(other *Lease) bool { return other == l }))
		}
		w.mu.Unlock()
		l.sendPendingNak()
		if next == nil && (!w.hasFewSlots() || !l.replies.others.AboutToSend()) { // otherwise that sender pulls
			w.signalWake()
		}
	}()
	if mayStart {
		l.Job.Run()
	} else {
		l.ReturnUnstarted(0)
	}
	returned = true
	return nil
}
