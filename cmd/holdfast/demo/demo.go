package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// Names of the demo. Messages of a stream come from publishers whose number is even (for the queue) or odd.
const (
	queueName    = "DEMO_QUEUE"
	queueSubject = "demo.queue"
	logName      = "DEMO_LOG"
	logSubject   = "demo.log"
	workerName   = "WORKERS"
)

// Times of the demo.
const (
	// minDemo leaves time for two failovers, and for the first killed node to come back before the second.
	minDemo = 20 * time.Second
	// maxDemo keeps the message ids of the first publishes within the duplicate window.
	maxDemo = 100 * time.Second
	// downTime is how long a killed node stays down.
	downTime = 5 * time.Second
	// drainTime bounds the wait for publishers and workers at the end.
	drainTime = 60 * time.Second
	// demoSetup bounds connecting and creating streams.
	demoSetup = 20 * time.Second
	// maxPublishers keeps the demo small: a record of every message is kept in memory.
	maxPublishers = 64
	// redeliverAfter is the ack wait of the consumers.
	redeliverAfter = 5 * time.Second
	// maxEvents limits the events in one progress line.
	maxEvents = 16
)

// demo is one run.
type demo struct {
	env     *shell.Env
	cluster *localCluster
	began   time.Time
	pubs    []*publisher
	workers []*worker
	queue   *tally // deliveries to the queue's workers
	logged  *tally // deliveries to the log's worker
	events  chan string
	kills   []*leaderKill
}

// leaderKill is one kill -9 of a leader.
type leaderKill struct {
	at     time.Time
	victim string
	acked  chan time.Time // the first ack after it; cap 1
	after  time.Duration  // the time until that ack; 0 if none came
}

func (c *Cmd) validate() error {
	switch {
	case c.Duration < minDemo || c.Duration > maxDemo:
		return fmt.Errorf("--duration: is %v; give %v to %v", c.Duration, minDemo, maxDemo)
	case c.Publishers < 4 || c.Publishers > maxPublishers || c.Publishers%4 != 0:
		return fmt.Errorf("--publishers: is %d; give a multiple of 4, at most %d", c.Publishers,
			maxPublishers)
	case c.Profile != "lan" && c.Profile != "fast":
		return fmt.Errorf("--profile: %q is unknown; give lan or fast", c.Profile)
	}
	return nil
}

// Run runs the demo. It fails if anything acknowledged is lost, or stored twice
// although its publisher gave it a message id.
func (c *Cmd) Run(env *shell.Env) (err error) {
	if err := c.validate(); err != nil {
		return shell.Usage(err)
	}
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	dir := c.Dir
	if dir == "" {
		dir, err = os.MkdirTemp("", "holdfast-demo-")
		if err != nil {
			return err
		}
		defer func() {
			if err == nil {
				err = os.RemoveAll(dir)
			} else {
				env.Line("\nData and logs of the nodes are kept in %s.", dir)
			}
		}()
	}
	each, lock, err := reservePorts(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	cluster, err := newLocalCluster(dir, c.Profile, each)
	if err != nil {
		return err
	}
	d := &demo{env: env, cluster: cluster, queue: newTally(), logged: newTally()}
	d.events = make(chan string, maxEvents)
	defer func() { err = errors.Join(err, cluster.stopNodes(env.Context)) }()
	return d.run(ctx, c)
}

func (d *demo) run(ctx context.Context, c *Cmd) error {
	d.env.Line("Starting three nodes, each a process of its own …")
	began := time.Now()
	if err := d.cluster.startNodes(ctx); err != nil {
		return err
	}
	d.env.Line("All three serve after %.1f s: %s", time.Since(began).Seconds(),
		strings.Join(d.cluster.clientURLs(), " "))
	if err := d.createStreams(ctx); err != nil {
		return err
	}
	d.env.Line("Streams: %s (work queue) and %s (limits), three replicas each, every ack from a quorum.\n",
		queueName, logName)
	var all clients
	defer all.stop()
	if err := d.startClients(ctx, c.Publishers, &all); err != nil {
		return err
	}
	if err := d.runScript(ctx, c.Duration); err != nil {
		return err
	}
	d.env.Line("\nPublishers stop; the workers take what is left …")
	if err := d.drainClients(ctx, &all); err != nil {
		return err
	}
	return d.verifyStreams(ctx)
}

// connectClient opens a connection of a stock client to the cluster.
func (d *demo) connectClient(name string) (jetstream.JetStream, error) {
	nc, err := nats.Connect(strings.Join(d.cluster.clientURLs(), ","), nats.Name(name), nats.MaxReconnects(-1),
		nats.ReconnectWait(100*time.Millisecond), nats.RetryOnFailedConnect(true),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		return nil, err
	}
	return jetstream.New(nc)
}

func (d *demo) createStreams(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, demoSetup)
	defer cancel()
	js, err := d.connectClient("demo-setup")
	if err != nil {
		return err
	}
	defer js.Conn().Close()
	for _, s := range []jetstream.StreamConfig{
		{Name: queueName, Subjects: []string{queueSubject + ".>"}, Retention: jetstream.WorkQueuePolicy},
		{Name: logName, Subjects: []string{logSubject + ".>"}},
	} {
		s.Replicas = localNodes
		if _, err := js.CreateStream(ctx, s); err != nil {
			return fmt.Errorf("stream %s: %w", s.Name, err)
		}
		if _, err := js.CreateConsumer(ctx, s.Name, jetstream.ConsumerConfig{
			Durable: workerName, AckPolicy: jetstream.AckExplicitPolicy, AckWait: redeliverAfter,
		}); err != nil {
			return fmt.Errorf("consumer of %s: %w", s.Name, err)
		}
	}
	return nil
}

// script kills and restarts nodes while the clients run.
type script struct {
	d         *demo
	length    time.Duration
	kills     []time.Duration // when a leader is killed, from the beginning
	dead      *process        // the killed node, until its restart
	back      time.Time       // the time of that restart
	returning chan error      // set while a killed node is starting
}

// runScript prints a progress line every second, and twice kills and restarts the leader.
func (d *demo) runScript(ctx context.Context, length time.Duration) error {
	s := &script{d: d, length: length, kills: []time.Duration{length / 6, length * 6 / 10}}
	d.began = time.Now()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	last := 0
	for {
		select {
		case <-ctx.Done():
			return errors.New("stopped before the end")
		case err := <-s.returning:
			if err != nil {
				return err
			}
			s.returning = nil
			continue
		case <-tick.C:
		}
		if done, err := s.runDueStep(ctx, time.Since(d.began)); done || err != nil {
			return err
		}
		last = d.printProgress(ctx, last)
	}
}

// runDueStep performs the kill or restart that is due.
func (s *script) runDueStep(ctx context.Context, passed time.Duration) (done bool, err error) {
	if s.dead != nil {
		if time.Now().After(s.back) {
			s.returning = s.d.restartNode(ctx, s.dead)
			s.dead = nil
		}
		return false, nil
	}
	if passed > s.length+2*localReady {
		return false, errors.New("the demo did not finish its steps in time")
	}
	if s.returning != nil {
		return false, nil
	}
	if next := len(s.d.kills); next < len(s.kills) {
		if passed >= s.kills[next] {
			s.dead, err = s.d.killLeader(ctx)
			s.back = time.Now().Add(downTime)
		}
		return false, err
	}
	return passed >= s.length, nil
}

// printProgress prints one line and returns how many publishes are acked so far.
func (d *demo) printProgress(ctx context.Context, last int) int {
	acked, retries := 0, 0
	for _, p := range d.pubs {
		acked += int(p.acked.Load())
		retries += int(p.retries.Load())
	}
	leader := "-"
	if p := d.cluster.findLeader(ctx); p != nil {
		leader = p.id
	}
	var notes []string
	for len(d.events) > 0 {
		notes = append(notes, <-d.events)
	}
	d.env.Line("%3.0fs  acked %7d (%+5d)  consumed %7d  retries %4d  leader %-2s  %s",
		time.Since(d.began).Seconds(), acked,
		acked-last, d.queue.countDistinct()+d.logged.countDistinct(), retries, leader, strings.Join(notes, "; "))
	return acked
}

// killLeader kills the leader of the streams' group as a crash would.
func (d *demo) killLeader(ctx context.Context) (*process, error) {
	victim := d.cluster.findLeader(ctx)
	if victim == nil {
		d.events <- "no leader to kill yet"
		return nil, nil //nolint:nilnil // tried again at the next tick
	}
	k := &leaderKill{victim: victim.id, acked: make(chan time.Time, 1)}
	if err := victim.killProcess(); err != nil {
		return nil, err
	}
	k.at = time.Now()
	d.kills = append(d.kills, k)
	for _, p := range d.pubs {
		p.watch.Store(k)
	}
	d.events <- "KILLED the leader " + victim.id + " (SIGKILL)"
	return victim, nil
}

// restartNode starts a killed node with its old data. The channel reports when it is ready.
func (d *demo) restartNode(ctx context.Context, p *process) chan error {
	began, done := time.Now(), make(chan error, 1)
	d.events <- "starting " + p.id + " again"
	go func() {
		err := p.startProcess(ctx, d.cluster.program)
		if err == nil {
			err = d.cluster.awaitReady(ctx, p)
		}
		if err == nil {
			d.events <- fmt.Sprintf("%s serves again, %.1f s after its start", p.id,
				time.Since(began).Seconds())
		}
		done <- err
	}()
	return done
}
