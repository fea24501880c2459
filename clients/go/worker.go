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

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	defaultConcurrency = 10
	// warnEvery limits warnings that every job would repeat.
	warnEvery   = time.Minute
	maxWarnings = 100
	// A job whose task has no handler is put off by unknownSnooze, until the task has been unknown for unknownLimit.
	unknownSnooze = 15 * time.Second
	unknownLimit  = time.Hour
	maxUnknown    = 10_000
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
	// and workers without one get the rest. Its tasks are those of its handlers, or those that `holdfast queue service add`
	// has assigned to it.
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
	settings.Grace = cmp.Or(settings.Grace, loop.DefaultGrace)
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
			Worker: settings, client: c, queue: queue, handlers: tasks, baseCtx: context.WithoutCancel(ctx),
			unknownSince: map[string]time.Time{}, warned: map[string]time.Time{}, local: c.localQueue(queue),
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

// A worker runs the jobs of one queue. It is the owner of a [loop.Worker], for which it declares the queue, finds the
// handlers and logs.
type worker struct {
	Worker

	client   *Client
	loop     *loop.Worker
	queue    string
	local    *localQueue
	handlers map[string]*Handler
	// firstCreated is the QueueCreated of its first declaration.
	firstCreated string
	baseCtx      context.Context //nolint:containedctx // the parent of the handlers' contexts
	// abort shuts down all workers of the call to Work, which returns the error.
	abort   func(error)
	info    atomic.Pointer[queueInfo]
	outages transport.Outage

	mu           sync.Mutex
	unknownSince map[string]time.Time // when each task without a handler was first seen
	warned       map[string]time.Time
}

func (w *worker) runQueue(ctx context.Context) {
	w.loop = loop.New(w.client.conn, loop.Config{
		Queue: w.queue, Name: w.Name, Grace: w.Grace, OutlastOutages: w.OutlastOutages, GivesUp: true,
		Slots: func() int { return cmp.Or(int(w.local.concurrency.Load()), w.Concurrency) },
	}, w)
	w.client.workers.Store(w.loop, w.queue)
	defer w.client.workers.Delete(w.loop)
	w.loop.Run(ctx)
}

// Describe declares the queue, which also restores a deleted queue or consumer.
func (w *worker) Describe(ctx context.Context) (*loop.Consumer, error) {
	declare := w.redeclare
	if w.info.Load() == nil {
		declare = w.declareAtStart
	}
	if err := declare(ctx); err != nil {
		return nil, err
	}
	info := w.info.Load()
	return &loop.Consumer{
		Stream: w.client.storedName(w.queue), Name: info.Consumer,
		AckWait: info.AckWait, MaxBatch: info.MaxBatch, MaxExpires: info.MaxExpires,
		Pull: loop.PullOptions{Workflows: true, Attempts: info.MaxAttempts, Versions: versionsOf(w.handlers)},
	}, nil
}

// declareAtStart lets a client of [Connect] wait through an outage, but fails if its login is rejected.
func (w *worker) declareAtStart(ctx context.Context) error {
	if cause := w.client.conn.LastError(); transport.IsLoginFailure(cause) {
		return fmt.Errorf("%w: check the NATS credentials: %w", ErrPermission, cause)
	}
	err := w.declareQueue(ctx)
	if err == nil {
		go w.reportLeftovers(ctx)
	} else if w.client.ownsConn && errors.Is(err, ErrUnconfirmed) {
		return loop.Temporary(fmt.Errorf("%w, or need a JetStream domain: %w", loop.ErrNoLeader, err))
	}
	return err
}

func (w *worker) redeclare(ctx context.Context) error {
	switch err := w.declareQueue(ctx); {
	case errors.Is(err, ErrRejected):
		return loop.Temporary(fmt.Errorf("declaring the queue: %w", err))
	case errors.Is(err, ErrUnconfirmed):
		return loop.Temporary(fmt.Errorf("%w: %w", loop.ErrNoLeader, err))
	default:
		return err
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

// Accept finds the handler of a delivery.
func (w *worker) Accept(d loop.Delivery) *loop.Lease {
	info := w.info.Load()
	job := &Job{
		Queue: w.queue, Task: taskOf(d.Subject, info.TenantToken), Attempt: d.Attempt, Seq: d.Seq, Enqueued: d.Enqueued,
		Args: d.Data, queueAttempts: info.MaxAttempts, client: w.client, owner: w, headers: d.Headers,
		lacksHistory: !info.History,
	}
	job.lease.Attach(d, leasedJob{job})
	handler := job.findHandler(w.handlers)
	if handler == nil {
		w.snoozeUnknownTask(job)
		return nil
	}
	job.prepareRun(w.baseCtx, handler, d.Arrived)
	return &job.lease
}

// snoozeUnknownTask returns a job whose task has no handler here to the queue. During a deploy, a newer worker has one.
func (w *worker) snoozeUnknownTask(job *Job) {
	if job.Header(hdrJournal) != "" {
		job.putOffUnreadable(errors.New("it has a journal, but this worker does not declare its task with NewWorkflow"))
		return
	}
	w.mu.Lock()
	since, seen := w.unknownSince[job.Task]
	if !seen && len(w.unknownSince) < maxUnknown {
		w.unknownSince[job.Task] = time.Now()
	}
	w.mu.Unlock()
	remedy := "add a handler, or set Worker.Service"
	if w.handlers[job.Task] != nil {
		remedy = "they come from a version that declares it with NewWorkflow or OnFailure, so deploy that"
	}
	if seen && time.Since(since) >= unknownLimit {
		job.sendFailure(fmt.Errorf("unknown task %q: this worker has had no handler for it for an hour", job.Task))
		return
	}
	w.warn(job, fmt.Errorf("unknown task %q: its jobs are put off; %s", job.Task, remedy))
	job.lease.ReturnUnstarted(unknownSnooze)
}

func (w *worker) NoteShutdown(running int) {
	if running > 0 {
		w.client.log().InfoContext(w.baseCtx, "holdfast: the worker is shutting down", "queue", w.queue, "running", running)
	}
}

func (w *worker) Warn(err error) { w.warn(nil, err) }

func (w *worker) Abort(err error) { w.abort(err) }

func (w *worker) draining() bool { return w.loop.Draining() }

// report logs the failure of a job. A dropped result is only a warning.
func (w *worker) report(job *Job, err error) {
	if errors.Is(err, errNoHistory) && !errors.As(err, new(loop.PermanentError)) {
		w.warn(job, err)
	} else {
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
