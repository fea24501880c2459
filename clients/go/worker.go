package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	defaultConcurrency = 10
	defaultGrace       = 25 * time.Second
	// stopWait is how long handlers get to return after the grace period, and confirmWait how long their outcomes are
	// repeated. With the default grace, a shutdown thus fits the 30 s that Kubernetes allows.
	stopWait    = 2 * time.Second
	confirmWait = 3 * time.Second
	// warnEvery limits warnings that every job would repeat.
	warnEvery   = time.Minute
	maxWarnings = 100
)

// Worker has the settings of [Client.Work]. The zero value is ready to use.
type Worker struct {
	// Concurrency is the most jobs of each queue that run at once. The default is 10. [Queue.SetConcurrency] changes it.
	Concurrency int
	// Grace is how long running jobs may continue after the context of Work has ended. The default is 25 seconds; a
	// negative value means none.
	Grace time.Duration
	// Name appears in the info of the jobs that this worker runs. It should differ between processes. The default is the
	// name of the connection that [New] was given, or else the host name and process ID.
	Name string
	// Service lets programs with different tasks share a queue. The workers of a service get only the jobs of its tasks,
	// and workers without one get the rest.
	Service string
	// OutlastOutages keeps a job running when its lease cannot be renewed. It then survives any outage of the cluster, but
	// may run beside its retry if only this worker is cut off. By default it is stopped before its lease can end.
	OutlastOutages bool
	// OnError is called for each failure that is logged, possibly concurrently. job is nil if the failure is the worker's.
	OnError func(job *Job, err error)
}

// Work runs the jobs of the handlers' queues until ctx ends. Use [os/signal.NotifyContext] to end it at SIGTERM.
//
// It then takes no more jobs, and waits for the running ones; a workflow finishes only its running steps. After the grace
// period it ends their contexts, returns them to the queue without using an attempt, and returns nil.
//
// A handler that has not returned 15 seconds after a timeout, a cancellation or the loss of its lease is abandoned: its
// attempt fails, and its slot is free again. It keeps the key of its job for up to another minute. While as many abandoned
// handlers of a queue are running as the concurrency, and at least 10, that queue gets no slots.
//
// Work keeps running through outages. It returns an error if its login or its queue is rejected at the start, it lacks
// a permission, or the connection is closed. It also does after a minute with too many abandoned handlers that are past
// their timeouts, and with [New] if it cannot start within the time of [WithRequestTimeout]. The process should then exit.
func (c *Client) Work(ctx context.Context, settings Worker, handlers ...Handler) error {
	queues, err := indexHandlers(handlers)
	host, _ := os.Hostname() // the name is only for display
	settings.Name = cmp.Or(settings.Name, c.name, host+"-"+strconv.Itoa(os.Getpid()))
	settings.Concurrency = cmp.Or(settings.Concurrency, defaultConcurrency)
	settings.Grace = cmp.Or(settings.Grace, defaultGrace)
	switch {
	case err != nil || c.optionsErr != nil:
		return cmp.Or(err, c.optionsErr)
	case len(handlers) == 0 || settings.Concurrency < 0:
		return invalidf("Work needs a handler, and a concurrency that is not negative")
	case !isPrintable(settings.Name) || len(settings.Name) > maxName:
		return invalidf("the worker's name %.100q has a control character or over 255 bytes", settings.Name)
	case c.isTestClient(): // the test runs the jobs, with Drain or Advance
		<-ctx.Done()
		return nil
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var running sync.WaitGroup
	var failure atomic.Pointer[error]
	for queue, tasks := range queues {
		w := &worker{
			Worker: settings, client: c, conn: c.conn, queue: queue, handlers: tasks, baseCtx: context.WithoutCancel(ctx),
			wake: make(chan struct{}, 1), handoff: make(chan *Job), stopped: make(chan struct{}),
			running: map[*Job]struct{}{}, unknownSince: map[string]time.Time{}, warned: map[string]time.Time{},
			versions: versionsOf(tasks), local: c.localQueue(queue), cancelled: ctx.Done(),
			abort: func(err error) {
				failure.CompareAndSwap(nil, &err)
				fail(err)
			},
		}
		c.failedWorkers.Delete(queue)
		running.Go(func() { w.runQueue(ctx) })
	}
	running.Wait()
	if err := failure.Load(); err != nil {
		for queue := range queues {
			c.failedWorkers.Store(queue, *err)
		}
		if !c.ownsConn || c.conn.Status() != nats.CLOSED { // otherwise the program has called Close, as at its exit
			c.log().ErrorContext(ctx, "holdfast: the worker has stopped", "error", *err)
		}
		return *err
	}
	return nil
}

// A worker runs the jobs of one queue. keepPulling asks for jobs, handleMessage starts each in a goroutine, keepLeases
// renews their leases, and a replyLane sends their outcomes.
type worker struct {
	Worker

	client   *Client
	conn     *transport.Conn
	queue    string
	local    *localQueue
	handlers map[string]*Handler
	versions map[string]int
	// firstCreated is the QueueCreated of its first declaration.
	firstCreated string
	baseCtx      context.Context //nolint:containedctx // the parent of the handlers' contexts
	// abort shuts down all workers of the call to Work, which returns the error.
	abort  func(error)
	info   atomic.Pointer[queueInfo]
	inbox  string
	health workerHealth
	// wake is signalled when a slot is free, a pull is over or replies are answered.
	wake chan struct{}
	// handoff passes a job to an idle goroutine, whose stack has grown already.
	handoff chan *Job
	// cancelled is closed when the shutdown begins, and stopped when it has ended.
	cancelled <-chan struct{}
	stopped   chan struct{}
	// starting counts the jobs that have a slot, and whose goroutines have not run yet.
	starting transport.Latch
	// pullMu is held while pulls are sent, so that they leave in the order of worker.pulls.
	pullMu sync.Mutex

	replies    atomic.Pointer[replyLane]
	unanswered atomic.Int64
	// needsRedeclare is set if the queue may have been deleted or edited.
	needsRedeclare atomic.Bool
	pingSince      atomic.Pointer[time.Time] // nil unless a ping is unanswered

	mu           sync.Mutex
	running      map[*Job]struct{}
	pulls        []pull // oldest first
	pullCount    int    // makes their inboxes unique
	pausedUntil  time.Time
	budget       pullBudget
	ahead        lookahead
	abandoned    []*Job // whose handlers still run
	closing      bool
	unknownSince map[string]time.Time // when each task without a handler was first seen
	warned       map[string]time.Time
}

// runQueue is the life of a worker: it declares the queue, pulls jobs until ctx ends, and shuts down.
func (w *worker) runQueue(ctx context.Context) {
	w.health.phase.set(errStarting)
	w.client.workers.Store(&w.health, w.queue)
	defer w.client.workers.Delete(&w.health)
	defer close(w.stopped)
	go w.logHealth()
	go w.conn.WatchWorker(w.stopped)

	if err := w.declareAtStart(ctx); err != nil {
		if ctx.Err() == nil {
			w.abort(err)
		}
		return
	}
	w.inbox = w.conn.NewInbox() + "."
	unsubscribe, err := w.conn.Listen(w.inbox+"*", w.handleMessage)
	if err != nil {
		w.abort(fmt.Errorf("holdfast: subscribing for jobs: %w", err))
		return
	}
	w.health.phase.set(nil)
	go w.keepLeases()
	go w.reportLeftovers(ctx)
	if err := w.keepPulling(ctx); err != nil {
		w.abort(err)
	}
	w.shutDown(unsubscribe)
}

// declareAtStart declares the queue. A client of [Connect] waits through an outage, but fails if its login is rejected.
func (w *worker) declareAtStart(ctx context.Context) error {
	for {
		if cause := w.conn.LastError(); transport.IsLoginFailure(cause) {
			return fmt.Errorf("%w: check the NATS credentials: %w", ErrPermission, cause)
		}
		err := w.declareQueue(ctx)
		if !w.client.ownsConn || ctx.Err() != nil || !errors.Is(err, ErrUnconfirmed) {
			return err
		}
		if w.conn.CheckReady() == nil {
			w.health.phase.set(fmt.Errorf("%w, or need a JetStream domain: %w", errNoLeader, err))
		}
	}
}

// declareQueue declares the queue, the options of its tasks, and any changed failure tasks.
func (w *worker) declareQueue(ctx context.Context) error {
	request := apiRequest{Service: w.Service, TaskOptions: declaredOptions(w.handlers)}
	if w.Service != "" {
		request.Tasks = slices.Sorted(maps.Keys(w.handlers))
	}
	info, err := w.client.declareQueue(ctx, w.queue, request)
	if err != nil {
		return err
	}
	w.warnOfLostSetup(ctx, info)
	request.FailureTasks = changedFailureTasks(w.handlers, info.FailureTasks)
	if len(request.FailureTasks) > 0 {
		info, err = w.client.declareQueue(ctx, w.queue, request)
	}
	if err == nil {
		w.info.Store(info)
	}
	return err
}

// shutDown waits for the running jobs during the grace period, stops and returns the remaining ones, and then waits until
// the server has answered the replies.
func (w *worker) shutDown(unsubscribe func(time.Duration)) {
	graceEnd := time.Now().Add(w.Grace)
	w.mu.Lock()
	w.closing = true
	running := len(w.running)
	w.mu.Unlock()
	w.health.phase.set(errStopping)
	w.returnHeld(time.Now())
	if running > 0 {
		w.client.log().InfoContext(w.baseCtx, "holdfast: the worker is shutting down", "queue", w.queue, "running", running)
	}
	unsubscribe(max(w.Grace, transport.AnswerTimeout))

	idle := func() bool { return len(w.runningJobs()) == 0 }
	w.waitUntil(graceEnd, func() bool { return (idle() && len(w.keptJobs()) == 0) || w.isConnClosed() })
	for _, job := range w.runningJobs() {
		job.stop(ErrShutdown)
	}
	w.waitUntil(time.Now().Add(stopWait), idle)
	for _, job := range w.runningJobs() {
		job.sendOutcome(nil, ErrShutdown)
	}
	for _, job := range w.keptJobs() {
		job.sendPendingNak()
	}
	w.waitUntil(laterOf(graceEnd, time.Now().Add(confirmWait)), func() bool { return w.unanswered.Load() == 0 })
	if count := w.unanswered.Load(); count > 0 {
		w.report(nil, fmt.Errorf("%w: stopping with %d replies, whose jobs may run again", ErrUnconfirmed, count))
	}
}

func (w *worker) slots() int { return cmp.Or(int(w.local.concurrency.Load()), w.Concurrency) }

func (w *worker) draining() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.closing
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (w *worker) isConnClosed() bool {
	err := w.conn.CheckReady()
	return err != nil && !errors.Is(err, transport.ErrTemporary)
}

func (w *worker) waitUntil(deadline time.Time, done func() bool) {
	for !done() && time.Now().Before(deadline) {
		select {
		case <-w.wake:
		case <-time.After(min(tick, time.Until(deadline))):
		}
	}
}

func (w *worker) signalWake() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// runningJobs returns the jobs that have a slot.
func (w *worker) runningJobs() []*Job {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.running))
}

// dispatchJob passes a job that has a slot to an idle goroutine, or else to a new one.
func (w *worker) dispatchJob(job *Job) {
	select {
	case w.handoff <- job:
	default:
		go w.serveJobs(job)
	}
}

func (w *worker) serveJobs(job *Job) {
	for {
		for job != nil {
			job = w.runJob(job)
		}
		select {
		case job = <-w.handoff:
		case <-w.stopped:
			return
		}
	}
}

// runJob runs a job that has a slot, and returns the held job that takes over the slot, or nil.
func (w *worker) runJob(job *Job) (next *Job) {
	began, returned := time.Now(), false
	defer func() { // also after runtime.Goexit
		took := time.Since(began)
		w.mu.Lock()
		delete(w.running, job)
		addToAverage(&w.ahead.handler, took)
		if returned {
			next = w.takeHeld()
		}
		if job.lease.abandoned {
			w.setAbandoned(slices.DeleteFunc(w.abandoned, func(other *Job) bool { return other == job }))
		}
		w.mu.Unlock()
		job.sendPendingNak()
		if next == nil && (!w.hasFewSlots() || !job.lease.replies.others.AboutToSend()) { // otherwise that sender pulls
			w.signalWake()
		}
	}()
	if job.lease.hasSlot {
		w.starting.Add(-1)
	}
	job.run()
	returned = true
	return nil
}

// report logs the failure of a job, or of the worker if job is nil. A dropped result is only a warning.
func (w *worker) report(job *Job, err error) {
	switch {
	case job == nil:
		w.warn(nil, err)
	case errors.Is(err, errNoHistory) && !errors.As(err, new(permanentError)):
		w.warn(job, err)
	default:
		w.logFailure(slog.LevelError, "job failed", job, err)
	}
}

// warn reports a problem, unless it has done so recently.
func (w *worker) warn(job *Job, err error) {
	if errors.As(err, new(failedTryError)) {
		w.logFailure(slog.LevelError, "step failed", job, err)
		return
	}
	if refusal := (needsWorkflowError{}); errors.As(err, &refusal) { // it is no failure, so OnError does not get it
		if w.isWarningDue("needs a workflow: " + refusal.task) {
			w.client.log().WarnContext(w.baseCtx, "holdfast: a job is put off",
				"queue", w.queue, "task", job.Task, "seq", job.Seq, "cause", err)
		}
	} else if w.isWarningDue(err.Error()) {
		w.logFailure(slog.LevelWarn, "worker problem", job, err)
	}
}

// isWarningDue reports whether a warning may be logged now, which it may once in warnEvery.
func (w *worker) isWarningDue(key string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.warned, func(_ string, at time.Time) bool { return time.Since(at) >= warnEvery })
	if _, repeated := w.warned[key]; repeated || len(w.warned) >= maxWarnings {
		return false
	}
	w.warned[key] = time.Now()
	return true
}

func (w *worker) logFailure(level slog.Level, event string, job *Job, err error) {
	attrs := []any{"queue", w.queue}
	if job != nil {
		attrs = append(attrs, "task", job.Task, "seq", job.Seq, "attempt", job.Attempt)
	}
	attrs = append(attrs, "error", w.client.errorFields.secrets.maskError(err))
	w.client.log().Log(w.baseCtx, level, "holdfast: "+event, attrs...)
	if w.OnError == nil {
		return
	}
	defer func() {
		if value := recover(); value != nil {
			w.client.log().Error("holdfast: OnError panicked", "panic", value)
		}
	}()
	w.OnError(job, err)
}
