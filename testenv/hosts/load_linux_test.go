package hosts

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/ledger"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const (
	stream, consumer = "JOBS", "workers"
	subject          = "jobs.confidential"
	// marker is in every payload. It has no repetition that compression could hide.
	marker     = "payload-Zq7xK2vN9wTb4RmJ"
	timeFormat = "15:04:05.000"
	// publishEvery paces each publisher. There are up to nine.
	publishEvery = 25 * time.Millisecond
	// publishTimeout is the default of nats.go.
	publishTimeout = 5 * time.Second
	// ackWait is the default time after which a message is redelivered.
	ackWait = 30 * time.Second
	// maxIdle separates a pause from a stall. A worker whose pull was lost recovers on its own after 30 s, when it
	// has missed two heartbeats, so the limit must be lower than that.
	maxIdle = 25 * time.Second
	// healedFor is how much of such a pause must come after a partition for it to count as a stall.
	healedFor = 10 * time.Second
)

// A client is a publisher or a worker with a connection of its own. All its options are the defaults.
type client struct {
	name   string
	worker bool
	conn   *nats.Conn

	// Guarded by load.mu.
	done       int // messages
	last       time.Time
	server     string    // at the last message
	reconnects uint64    // at the last message
	cutOff     bool      // its node was cut off in this step
	healed     time.Time // when its connection worked again after that
	lastErr    error
}

// A load is the clients of one work queue and a record of their messages.
type load struct {
	t          *testing.T
	ledger     *ledger.Ledger
	login      func(user string) []nats.Option
	publishers []func() error // each stops one

	clients []*client // used only by the test's goroutine

	// mu is never held during a call on a connection. Such a call blocks while the connection dials a host that is
	// gone, and would pause all other clients.
	mu         sync.Mutex
	kept, lost pauses // in this step
	stalls     []string
	longPauses []byte // lines for pauses.log
}

// newLoadWithoutQueue returns a load whose clients connect with the options of login. At the end of the test, each pause of a
// second or more is listed in a file in logs.
func newLoadWithoutQueue(t *testing.T, logs string, login func(user string) []nats.Option) *load {
	l := &load{t: t, login: login, ledger: ledger.New(ledger.Config{
		Subject: subject, Body: func(int) []byte { return []byte(marker) }, Every: publishEvery, Timeout: publishTimeout,
	})}
	t.Cleanup(func() {
		l.stop()
		l.mu.Lock()
		defer l.mu.Unlock()
		must(t, os.WriteFile(filepath.Join(logs, "pauses.log"), l.longPauses, 0o600))
	})
	return l
}

// newLoad creates the queue, for clients with the client token.
func newLoad(t *testing.T, logs string) *load {
	l := newLoadWithoutQueue(t, logs, func(string) []nats.Option { return []nats.Option{nats.Token(clientToken)} })
	conn, js := l.connect(clusterName, "operator")
	defer conn.Close()
	queue, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: stream, Subjects: []string{subject}, Retention: jetstream.WorkQueuePolicy, Replicas: 3,
	})
	must(t, err)
	_, err = queue.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: consumer})
	must(t, err)
	return l
}

func (l *load) connect(server, user string) (*nats.Conn, jetstream.JetStream) {
	conn, err := nats.Connect("nats://"+server, l.login(user)...)
	must(l.t, err)
	l.t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	must(l.t, err)
	return conn, js
}

// attach starts a publisher and a worker on each node. They know only that node's address, so they outlast it only if
// the cluster advertises the others.
func (l *load) attach(nodes ...*node) {
	for _, n := range nodes {
		publisher, js := l.addClient(n, &client{name: "publisher-" + n.name})
		l.publishers = append(l.publishers, l.ledger.Start(l.t.Context(), l.sender(publisher, js)))

		worker, js := l.addClient(n, &client{name: "worker-" + n.name, worker: true})
		source, err := js.Consumer(l.t.Context(), stream, consumer)
		must(l.t, err)
		consuming, err := source.Consume(func(m jetstream.Msg) { l.work(worker, m) })
		must(l.t, err)
		l.t.Cleanup(consuming.Stop)
	}
}

func (l *load) addClient(n *node, c *client) (*client, jetstream.JetStream) {
	user := "producer"
	if c.worker {
		user = "worker"
	}
	conn, js := l.connect(n.addr.String(), user)
	c.conn, c.last = conn, time.Now()
	l.clients = append(l.clients, c)
	return c, js
}

func (l *load) stop() {
	for _, stop := range l.publishers {
		must(l.t, stop())
	}
}

// sender notes the progress of a publisher.
func (l *load) sender(c *client, js jetstream.JetStream) ledger.Sender {
	return func(ctx context.Context, m *nats.Msg) (uint64, error) {
		sequence, err := ledger.Through(js)(ctx, m)
		l.mu.Lock()
		c.lastErr = err
		l.mu.Unlock()
		if err == nil {
			l.advance(c)
		}
		return sequence, err
	}
}

func (l *load) work(c *client, m jetstream.Msg) {
	l.ledger.Receive(m)
	_ = m.Ack() // if it fails, the message is redelivered
	l.advance(c)
}

// advance notes that a client has handled a message.
func (l *load) advance(c *client) {
	reconnects, server := c.conn.Stats().Reconnects, c.conn.ConnectedAddr()
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	pause, longest := now.Sub(c.last), &l.kept
	if c.cutOff || reconnects != c.reconnects {
		longest = &l.lost
	}
	if c.worker {
		longest.worker = max(longest.worker, pause)
	} else {
		longest.publisher = max(longest.publisher, pause)
	}
	if pause >= time.Second {
		l.longPauses = fmt.Appendf(l.longPauses, "%s %s paused for %v; now on %s, lost its node: %t\n",
			c.last.Format(timeFormat), c.name, pause.Round(time.Millisecond), server, longest == &l.lost)
	}
	reachableAgain := !c.healed.IsZero() && now.Sub(c.healed) >= healedFor
	if pause >= maxIdle && (!c.cutOff || reachableAgain) {
		l.stalls = append(l.stalls, fmt.Sprintf("%s was idle for %v until %s, although it could reach the cluster",
			c.name, pause, now.Format(time.TimeOnly)))
	}
	c.last, c.reconnects, c.server = now, reconnects, server
	c.done++
}

func (c *client) connectedTo(nodes ...*node) bool {
	server, err := netip.ParseAddrPort(c.conn.ConnectedAddr())
	return err == nil && slices.ContainsFunc(nodes, func(n *node) bool { return n.addr == server.Addr() })
}

// markCutOff notes that the clients of a node lose it without losing their connection.
func (l *load) markCutOff(n *node) {
	for _, c := range l.clients {
		cutOff := c.connectedTo(n)
		l.mu.Lock()
		c.cutOff, c.healed = cutOff, time.Time{}
		l.mu.Unlock()
	}
}

// allowOutage notes that the whole cluster stops serving in this step, so that no pause counts as a stall.
func (l *load) allowOutage() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.clients {
		c.cutOff, c.healed = true, time.Time{}
	}
}

// awaitHealed waits until the connections that were cut off work again. TCP doubles its pause between
// retransmissions, so that can take as long again as the outage, whatever the node does.
func (l *load) awaitHealed() {
	var flushes sync.WaitGroup
	defer flushes.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.clients {
		if !c.cutOff {
			continue
		}
		flushes.Go(func() {
			if err := c.conn.FlushTimeout(2 * stall); err != nil {
				l.t.Errorf("%s cannot reach its node after the partition: %v", c.name, err)
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			c.healed = time.Now()
			l.longPauses = fmt.Appendf(l.longPauses, "%s %s reaches its node again\n", c.healed.Format(timeFormat), c.name)
		})
	}
}

// awaitProgress waits until every client has handled ten more messages, except those connected to the given nodes.
func (l *load) awaitProgress(except ...*node) {
	l.t.Helper()
	goals := make(map[*client]int)
	for _, c := range l.clients {
		if !c.connectedTo(except...) {
			l.mu.Lock()
			goals[c] = c.done + 10
			l.mu.Unlock()
		}
	}
	if len(goals) == 0 {
		l.t.Fatal("no client is connected to a node that could serve it")
	}
	poll.Within(l.t, stall, "the clients to make progress", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		var stalled []string
		for c, goal := range goals {
			if c.done < goal {
				stalled = append(stalled, fmt.Sprintf("%s, last on %s, has been idle for %v; last error: %v",
					c.name, c.server, time.Since(c.last), c.lastErr))
			}
		}
		if len(stalled) > 0 {
			return errors.New(strings.Join(stalled, "\n"))
		}
		return nil
	})
}

// pauses are the longest times between two messages of one client.
type pauses struct{ publisher, worker time.Duration }

// takePauses returns the pauses since the last call, of the clients that kept their node and of those that lost it.
// It fails the test if one of them was a stall.
func (l *load) takePauses() (kept, lost pauses) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.clients {
		c.cutOff = false
	}
	for _, text := range l.stalls {
		l.t.Error(text)
	}
	kept, lost = l.kept, l.lost
	l.kept, l.lost, l.stalls = pauses{}, pauses{}, nil
	return kept, lost
}

// drain stops the publishers and waits until the workers have emptied the queue.
func (l *load) drain() {
	l.stop()
	_, js := l.connect(clusterName, "operator")
	poll.Within(l.t, ackWait+stall, "the queue to be empty", func() error {
		queue, err := js.Stream(l.t.Context(), stream)
		if err == nil && queue.CachedInfo().State.Msgs > 0 {
			err = fmt.Errorf("it holds %d messages", queue.CachedInfo().State.Msgs)
		}
		return err
	})
}

// check fails unless every acknowledged message was stored once and delivered unchanged. The queue must be drained.
func (l *load) check() (summary string, payloadBytes int) {
	result := l.ledger.CheckDeliveries()
	if err := result.Err(); err != nil {
		l.t.Error(err)
	}
	return result.String(), result.Acked * len(marker)
}
