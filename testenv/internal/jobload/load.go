package jobload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	queueName    = "JOBLOAD"
	deadName     = "JOBLOAD_DEAD"
	consumerName = "workers"
	// Jobs on parkedSubject are delayed beyond the end of the run.
	runSubject    = "jobload.run"
	parkedSubject = "jobload.parked"
	allSubjects   = "jobload.*"

	tenants, keysPerTenant = 20, 5
	tenantCap              = 2
	workers                = 32
	publishersPerNode      = 2
	jobSize                = 128

	ackWait    = 5 * time.Second
	maxDeliver = 4
	retryBase  = 200 * time.Millisecond

	callTimeout = 2 * time.Second
	fetchWait   = time.Second
	retryPause  = 100 * time.Millisecond
)

// Config describes a run.
type Config struct {
	// URLs has one client URL for each node. A client stays with its node.
	URLs []string
	// Rate is how many jobs all publishers together try to send per second.
	Rate int
	Seed uint64
	// Workflows adds a second queue, whose jobs wait for each other.
	Workflows bool
	// Limits gives a third of the jobs to a service, with a limit per site.
	Limits bool
	// Library is the path of a build of testenv/clients/programs/load. It adds a queue, and its log in Dir.
	Library, Dir string
	// Freeze adds a second worker of the library, which freezes at times.
	Freeze bool
}

// Load is a running workload.
type Load struct {
	urls   []string
	limits bool
	start  time.Time
	conns  []*nats.Conn

	publishers, workers       sync.WaitGroup
	stopPublishers, stopWorks context.CancelFunc

	mu    sync.Mutex
	saw   history // guarded by mu
	acked int     // guarded by mu

	flows  *flowHistory    // guarded by mu; nil without Config.Workflows
	doomed map[string]bool // guarded by mu; see flowJob

	library libraryLoad // empty without Config.Library
}

// client is a connection to one node.
type client struct {
	js       jetstream.JetStream
	queue    jetstream.Stream
	consumer jetstream.Consumer
}

// Start creates the queue and starts the clients. All nodes must be running. The caller calls Close.
func Start(ctx context.Context, cfg Config) (*Load, error) {
	l := &Load{
		urls: cfg.URLs, limits: cfg.Limits, start: time.Now(),
		saw: history{jobs: map[string]*job{}}, doomed: map[string]bool{},
	}
	publishCtx, stopPublishers := context.WithCancel(ctx)
	workCtx, stopWorks := context.WithCancel(ctx)
	l.stopPublishers, l.stopWorks = stopPublishers, stopWorks
	setup, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var clients []*client
	for _, url := range cfg.URLs {
		c, err := l.connect(setup, url)
		if err != nil {
			l.Close()
			return nil, fmt.Errorf("creating the job queue: %w", err)
		}
		clients = append(clients, c)
	}
	if cfg.Limits {
		if err := l.startLimits(setup, workCtx, clients, cfg.Seed); err != nil {
			l.Close()
			return nil, err
		}
	}
	publishers := publishersPerNode * len(clients)
	every := time.Duration(publishers) * time.Second / time.Duration(cfg.Rate)
	for i := range publishers {
		rng := rand.New(rand.NewPCG(cfg.Seed, uint64(i)))
		l.publishers.Go(func() { l.publish(publishCtx, clients[i%len(clients)], i, rng, every) })
	}
	for i := range workers {
		rng := rand.New(rand.NewPCG(cfg.Seed, uint64(publishers+i)))
		l.workers.Go(func() { l.work(workCtx, clients[i%len(clients)], rng, l.handle) })
	}
	if cfg.Workflows {
		if err := l.startWorkflows(setup, publishCtx, workCtx, clients, cfg); err != nil {
			l.Close()
			return nil, err
		}
	}
	if cfg.Library != "" {
		if err := l.startLibrary(setup, clients[0].js, cfg); err != nil {
			l.Close()
			return nil, err
		}
	}
	return l, nil
}

func (l *Load) dial(urls string) (jetstream.JetStream, error) {
	nc, err := nats.Connect(urls, nats.Name("jobload"), nats.IgnoreDiscoveredServers(), nats.MaxReconnects(-1),
		nats.ReconnectWait(retryPause), nats.RetryOnFailedConnect(true), nats.PingInterval(ackWait))
	if err != nil {
		return nil, err
	}
	l.conns = append(l.conns, nc)
	return jetstream.New(nc)
}

// connect creates the streams and the consumer unless they exist.
func (l *Load) connect(ctx context.Context, url string) (*client, error) {
	js, err := l.dial(url)
	if err != nil {
		return nil, err
	}
	c := &client{js: js}
	return c, retry(ctx, func(ctx context.Context) (err error) {
		c.queue, err = js.CreateStream(ctx, jetstream.StreamConfig{
			Name: queueName, Subjects: []string{allSubjects}, Retention: jetstream.WorkQueuePolicy,
			Discard: jetstream.DiscardNew, Duplicates: time.Hour,
			Metadata: map[string]string{"holdfast.jobs": "true", "holdfast.dead_letter": deadName},
		})
		if err != nil {
			return err
		}
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{
			Name: deadName, Metadata: map[string]string{"holdfast.dead_letter_for": queueName},
		})
		if err != nil {
			return err
		}
		c.consumer, err = c.queue.CreateConsumer(ctx, consumerConfig(consumerName))
		return err
	})
}

// call limits one request, because NATS can lose it.
func call(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return f(ctx)
}

func retry(ctx context.Context, f func(context.Context) error) error {
	return process.Until(ctx, func() error { return call(ctx, f) })
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// Close stops the clients.
func (l *Load) Close() {
	l.library.close()
	l.stopPublishers()
	l.stopWorks()
	l.publishers.Wait()
	l.workers.Wait()
	for _, nc := range l.conns {
		nc.Close()
	}
}

// Acked returns how many publishes were acknowledged so far.
func (l *Load) Acked() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

// record changes the history, and passes the time since the start.
func (l *Load) record(f func(now time.Duration)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(time.Since(l.start))
}

func newJob(id string, rng *rand.Rand) (*job, *nats.Msg) {
	j := &job{id: id, tenant: "t" + strconv.Itoa(rng.IntN(tenants))}
	m := nats.NewMsg(runSubject)
	m.Data = fmt.Appendf(nil, "%-*s", jobSize, id)
	switch n := rng.IntN(100); {
	case n < 1:
		m.Subject, j.delay = parkedSubject, 24*time.Hour
	case n < 2:
		j.reply = replyNak
	case n < 3:
		j.reply = replyTerm
	case n < 8:
		j.delay = time.Duration(rng.Int64N(int64(2 * time.Second)))
	}
	if m.Subject == runSubject && rng.IntN(10) > 0 {
		j.key = j.tenant + "." + strconv.Itoa(rng.IntN(keysPerTenant))
		m.Header.Set("Holdfast-Key", j.key)
	}
	m.Header.Set("Holdfast-Tenant", j.tenant)
	m.Header.Set("Holdfast-Priority", strconv.Itoa(3+rng.IntN(3)))
	m.Header.Set("Holdfast-Delay", j.delay.String())
	m.Header.Set(jetstream.MsgIDHeader, id)
	return j, m
}

func idOf(payload []byte) string { return strings.TrimSpace(string(payload)) }

func (l *Load) publish(ctx context.Context, c *client, publisher int, rng *rand.Rand, every time.Duration) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		j, m := newJob(fmt.Sprintf("%d-%d", publisher, n), rng)
		if l.limits && m.Subject == runSubject && rng.IntN(3) == 0 {
			sendToSite(j, m, rng)
		}
		l.record(func(now time.Duration) { j.sent, l.saw.jobs[j.id] = now, j })
		var ack *jetstream.PubAck
		if retry(ctx, func(ctx context.Context) (err error) {
			ack, err = c.js.PublishMsg(ctx, m)
			return err
		}) != nil {
			return
		}
		l.record(func(time.Duration) { j.seq, l.acked = ack.Sequence, l.acked+1 })
		if j.delay > 0 && rng.IntN(4) == 0 {
			l.cancelJob(ctx, c, j, ack.Sequence)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
}

func (l *Load) cancelJob(ctx context.Context, c *client, j *job, seq uint64) {
	l.record(func(time.Duration) { j.cancelSent = true })
	if call(ctx, func(ctx context.Context) error { return c.queue.DeleteMsg(ctx, seq) }) == nil {
		l.record(func(now time.Duration) { j.cancelled = now })
	}
}

// handler runs a job, and records its delivery.
type handler func(ctx context.Context, c *client, m jetstream.Msg, d *delivery, rng *rand.Rand)

func (l *Load) work(ctx context.Context, c *client, rng *rand.Rand, handle handler) {
	for ctx.Err() == nil {
		asked := time.Since(l.start)
		m, err := c.consumer.Next(jetstream.FetchMaxWait(fetchWait))
		switch {
		case err == nil:
			handle(ctx, c, m, newDelivery(m, asked), rng)
		case !errors.Is(err, nats.ErrTimeout):
			pause(ctx, retryPause)
		}
	}
}

func newDelivery(m jetstream.Msg, asked time.Duration) *delivery {
	d := &delivery{id: idOf(m.Data()), asked: asked}
	if meta, err := m.Metadata(); err == nil {
		d.seq, d.consumerSeq, d.attempt = meta.Sequence.Stream, meta.Sequence.Consumer, meta.NumDelivered
	}
	return d
}

func (l *Load) handle(ctx context.Context, c *client, m jetstream.Msg, d *delivery, rng *rand.Rand) {
	var j *job
	l.record(func(now time.Duration) {
		d.arrived, j, l.saw.deliveries = now, l.saw.jobs[d.id], append(l.saw.deliveries, d)
	})
	if j == nil {
		return
	}
	reply := replyAck
	switch n := rng.IntN(1000); {
	case j.reply != "":
		reply = j.reply
	case n < 2:
		return // the lease expires
	case n < 12:
		l.cancelJob(ctx, c, j, d.seq)
	case n < 62:
		reply = replyNak
	}
	pause(ctx, workTime(rng))
	l.reply(ctx, c, m, d, reply)
}

func workTime(rng *rand.Rand) time.Duration {
	return time.Duration(rng.Int64N(int64(20 * time.Millisecond)))
}

func (l *Load) reply(ctx context.Context, c *client, m jetstream.Msg, d *delivery, reply string) {
	l.record(func(now time.Duration) { d.reply, d.replied = reply, now })
	_ = call(ctx, func(ctx context.Context) error { // without a confirmation the outcome is unknown
		answer, err := c.js.Conn().RequestWithContext(ctx, m.Reply(), []byte(reply))
		if err == nil && len(answer.Data) == 0 && len(answer.Header) == 0 {
			l.record(func(now time.Duration) { d.confirmed = now })
		}
		return err
	})
}
