package routine

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	shortestJob = 100 * time.Millisecond
	longestJob  = 15 * time.Second
	// jobsPerWorker is the rate of jobs, per second. Their mean length is 3 s, so 60% of the workers are busy.
	jobsPerWorker = 0.2

	// A burst is burstJobs of the shortest jobs, one every burstEvery. Its event begins after burstLead.
	burstJobs  = 40
	burstEvery = 5 * time.Millisecond
	burstLead  = 25 * time.Millisecond

	// reportEvery is the pace of progress reports, unless ack_wait needs a faster one.
	reportEvery = 2 * time.Second
	// callTimeout bounds one request, because NATS can lose it.
	callTimeout = time.Second
)

// Config describes a load. The queue and its consumer must exist.
type Config struct {
	URLs, Queue, Consumer, Subject string
	AckWait                        time.Duration // the consumer's
	Workers                        int
	// Kinds start the workers in turn.
	Kinds []StartWorker
	// RunsOnce makes any repeat a violation. All workers stay alive, so only a naive loop has an excuse for one.
	RunsOnce bool
	Seed     uint64
}

// A Load is the publisher and the workers of one queue. Its methods are for one goroutine.
type Load struct {
	cfg        Config
	js         jetstream.JetStream
	stopPacing func()
	publishing sync.WaitGroup
	workers    []Worker // all that were ever started
	drained    int      // how many of them

	mu      sync.Mutex
	history History
	lastJob int
}

// Start starts the workers and the publisher. They run until Finish, or until the context of the call that started them
// ends. The caller must end those contexts before Close.
func Start(ctx context.Context, cfg Config) (*Load, error) {
	js, err := connect(cfg.URLs)
	if err != nil {
		return nil, err
	}
	l := &Load{cfg: cfg, js: js, history: History{Began: time.Now(), AckWait: cfg.AckWait, RunsOnce: cfg.RunsOnce}}
	if err := l.addWorkers(ctx); err != nil {
		js.Conn().Close()
		return nil, err
	}
	pacing, stop := context.WithCancel(ctx)
	l.stopPacing = stop
	l.publishing.Go(func() {
		rng := rand.New(rand.NewPCG(cfg.Seed, 0))
		every := time.Duration(float64(time.Second) / (jobsPerWorker * float64(cfg.Workers)))
		for Pause(pacing, every) == nil {
			length := time.Duration(float64(shortestJob) * math.Pow(float64(longestJob/shortestJob), rng.Float64()))
			l.publishing.Go(func() { l.publish(ctx, length.Round(time.Millisecond)) })
		}
	})
	return l, nil
}

func connect(urls string, options ...nats.Option) (jetstream.JetStream, error) {
	quiet := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}) // the default prints each failed write
	nc, err := nats.Connect(urls, append(options, quiet, nats.MaxReconnects(-1), nats.IgnoreDiscoveredServers())...)
	if err != nil {
		return nil, err
	}
	return jetstream.New(nc)
}

func retry(ctx context.Context, call func(context.Context) error) error {
	return process.Until(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return call(ctx)
	})
}

// Pause waits for the given time, or until ctx ends.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// Now returns the time in the history.
func (l *Load) Now() time.Duration { return time.Since(l.history.Began) }

// publish returns when the job is acknowledged, or ctx ends.
func (l *Load) publish(ctx context.Context, length time.Duration) {
	l.mu.Lock()
	l.lastJob++
	job := Job{ID: l.lastJob, Length: length, Sent: l.Now()}
	l.mu.Unlock()
	payload := fmt.Appendf(nil, payloadFormat, job.ID, length.Milliseconds())
	_ = retry(ctx, func(ctx context.Context) error {
		ack, err := l.js.Publish(ctx, l.cfg.Subject, payload, jetstream.WithMsgID(strconv.Itoa(job.ID)))
		if err != nil {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		job.Sequence, job.Acked = ack.Sequence, l.Now()
		l.history.Jobs = append(l.history.Jobs, job)
		return nil
	})
}

func (l *Load) record(s Step) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.At = l.Now()
	l.history.Steps = append(l.history.Steps, s)
}

// addWorkers starts a full set of workers.
func (l *Load) addWorkers(ctx context.Context) error {
	workers, errs := make([]Worker, l.cfg.Workers), make([]error, l.cfg.Workers)
	var wg sync.WaitGroup
	for i := range workers {
		id := len(l.workers) + i + 1
		wg.Go(func() {
			workers[i], errs[i] = l.cfg.Kinds[i%len(l.cfg.Kinds)](ctx, WorkerConfig{
				URLs: l.cfg.URLs, Queue: l.cfg.Queue, Consumer: l.cfg.Consumer,
				ReportEvery: min(l.cfg.AckWait/3, reportEvery),
				Record: func(a Action, job, attempt int) {
					l.record(Step{Action: a, Worker: id, Job: job, Attempt: attempt})
				},
			})
		})
	}
	wg.Wait()
	l.workers = append(l.workers, slices.DeleteFunc(workers, func(w Worker) bool { return w == nil })...)
	if err := cmp.Or(errs...); err != nil {
		return fmt.Errorf("starting a worker: %w", err)
	}
	return nil
}

// drainOldest drains the oldest set of workers that still pulls.
func (l *Load) drainOldest() {
	for range l.cfg.Workers {
		l.record(Step{Action: Draining, Worker: l.drained + 1})
		l.workers[l.drained].Drain()
		l.drained++
	}
}

// Begin starts a burst of jobs, and returns the event that the caller must cause at once.
func (l *Load) Begin(ctx context.Context, kind EventKind, detail string) Event {
	for i := range burstJobs {
		l.publishing.Go(func() {
			if Pause(ctx, time.Duration(i)*burstEvery) == nil {
				l.publish(ctx, shortestJob)
			}
		})
	}
	_ = Pause(ctx, burstLead) // the caller's next step notices the end of ctx
	return Event{Kind: kind, Detail: detail, Begin: l.Now()}
}

// End adds the event to the history, and returns it with its end.
func (l *Load) End(e Event) Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.End = l.Now()
	l.history.Events = append(l.history.Events, e)
	return e
}

// Deploy starts new workers and then drains the old ones, which finish their jobs in the background.
func (l *Load) Deploy(ctx context.Context) (Event, error) {
	if err := l.addWorkers(ctx); err != nil {
		return Event{}, err
	}
	e := l.Begin(ctx, Deploy, fmt.Sprintf("%d workers", l.cfg.Workers))
	l.drainOldest()
	return l.End(e), nil
}

// Finish stops the publisher, lets the workers empty the queue, drains them, and returns the history.
func (l *Load) Finish(ctx context.Context) (*History, error) {
	l.stopPacing()
	l.publishing.Wait()
	// A job may be stranded twice before it runs.
	emptying, cancel := context.WithTimeout(ctx, 2*(l.cfg.AckWait+longestJob))
	defer cancel()
	var state *jetstream.StreamState
	err := retry(emptying, func(ctx context.Context) error {
		s, err := l.js.Stream(ctx, l.cfg.Queue)
		if err != nil {
			return err
		}
		state = &s.CachedInfo().State
		if state.Msgs > 0 {
			return fmt.Errorf("%d jobs remain", state.Msgs)
		}
		return nil
	})
	if state == nil {
		return nil, fmt.Errorf("reading the queue at the end: %w", err)
	}
	l.drainOldest()
	for _, w := range l.workers {
		w.Wait()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.history
	h.Steps, h.Remaining = slices.Clone(h.Steps), state.Msgs
	return &h, ctx.Err()
}

// Close waits for the publisher and the workers.
func (l *Load) Close() {
	l.publishing.Wait()
	l.js.Conn().Close()
	for _, w := range l.workers {
		w.Wait()
	}
}
