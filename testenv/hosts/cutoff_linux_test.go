package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// moveWithin is how soon after the isolation of their node clients must work again.
const moveWithin = 30 * time.Second

// A mover is a client that must reach the majority.
type mover struct {
	name string
	// works enqueues a job, and waits until the client has also received it.
	works func(context.Context) error
}

// launchForOutages returns three nodes, or nil outside the sandbox.
func launchForOutages(t *testing.T, flags ...string) *cluster {
	if os.Getenv("CUT_OFF") != "1" {
		t.Skip("takes minutes and needs network namespaces and the libraries; run `make cut-off`")
	}
	box := enterSandbox(t)
	if box == nil {
		return nil
	}
	c := &cluster{network: newNetwork(t, box.dir), bin: filepath.Join(box.dir, "holdfast"), logs: box.logs}
	c.secrets = []string{c.newSecret()}
	c.flags = flags
	c.launch(3)
	return c
}

func TestClientsLeaveANodeThatIsCutOff(t *testing.T) {
	c := launchForOutages(t, "--cut-off-action", "disconnect")
	if c == nil {
		return
	}
	t.Run("follower", func(t *testing.T) { c.testIsolation(t, c.except(c.leader())[0]) })
	t.Run("leader", func(t *testing.T) { c.testIsolation(t, c.leader()) })
	t.Run("no quorum", c.testLostQuorum)
}

func (c *cluster) testIsolation(t *testing.T, n *node) {
	peers := c.except(n)
	urls := fmt.Sprintf("%s,%s,%s", n.addr, peers[0].addr, peers[1].addr)
	core, bystander := startCoreClient(t, urls), startStockClient(t, "bystander", peers[0].addr.String())
	movers := []mover{startStockClient(t, "nats.go", urls).mover, startPushSubscriber(t, urls)}

	// The libraries shuffle their URLs, so they get to n only while the others refuse them.
	direct, remote := c.addHost(), c.addHost()
	for _, peer := range peers {
		c.run("nsenter", direct.enter("ip", "route", "add", "prohibit", peer.addr.String())...)
	}
	c.dropPackets(remote, c.nodes...)
	for _, l := range libraries() {
		movers = append(movers,
			l.start(t, direct, "with all URLs", urls),
			l.start(t, direct, "with one URL", n.addr.String()),
			l.start(t, remote, "behind a balancer", startBalancer(t, n, n, n, peers[0])))
	}
	awaitMovers(t, 4*stall, time.Now(), movers)
	for _, peer := range peers {
		c.run("nsenter", direct.enter("ip", "route", "del", "prohibit", peer.addr.String())...)
	}

	isolated := time.Now()
	c.dropPackets(n.host, peers...)
	for _, peer := range peers {
		c.dropPackets(peer.host, n)
	}
	t.Cleanup(func() {
		for _, other := range c.nodes {
			c.run("nsenter", other.enter("ip", "neigh", "flush", "dev", "eth0", "nud", "permanent")...)
		}
		c.awaitReady(c.nodes...)
	})
	awaitMovers(t, moveWithin, isolated, movers)

	t.Log("new clients")
	movers = nil
	for _, l := range libraries() {
		movers = append(movers, l.start(t, remote, "new behind a balancer", startBalancer(t, n, n, peers[0])))
	}
	awaitMovers(t, moveWithin, time.Now(), movers)

	core.wantDisturbances(t, 0, 0)
	bystander.wantDisturbances(t, 0, 0)
	if err := c.probe(n); err == nil || !strings.Contains(err.Error(), "cut off") {
		t.Errorf("the chart's probe on the node that is cut off: %v", err)
	}
	must(t, c.probe(peers[0]))
}

// testLostQuorum leaves one node, which cannot know that no other is better.
func (c *cluster) testLostQuorum(t *testing.T) {
	n := c.nodes[0]
	core, stock := startCoreClient(t, n.addr.String()), startStockClient(t, "nats.go", n.addr.String())
	movers := []mover{stock.mover}
	for _, l := range libraries() {
		movers = append(movers, l.start(t, c.addHost(), "with one URL", n.addr.String()))
	}
	awaitMovers(t, 4*stall, time.Now(), movers)
	for _, other := range c.except(n) {
		must(t, other.Kill())
	}
	for end := time.Now().Add(moveWithin); time.Now().Before(end); {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_ = stock.works(ctx) // it fails, and shows the node a JetStream client
		cancel()
		must(t, c.probe(n))
	}
	core.wantDisturbances(t, 0, 0)
	stock.wantDisturbances(t, 2, 1)
	for _, other := range c.except(n) {
		c.start(other)
	}
	awaitMovers(t, moveWithin, time.Now(), movers)
}

func TestByDefaultACutOffNodeKeepsAClientThatNeverReconnects(t *testing.T) {
	c := launchForOutages(t)
	if c == nil {
		return
	}
	n := c.nodes[0]
	stock := startStockClient(t, "nats.go without reconnects", n.addr.String(), nats.NoReconnect())
	for _, other := range c.except(n) {
		must(t, other.Kill())
	}
	for end := time.Now().Add(moveWithin); time.Now().Before(end); <-time.After(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_ = stock.works(ctx) // it fails, and shows the node a JetStream client
		cancel()
	}
	stock.wantDisturbances(t, 1, 0)
	for _, other := range c.except(n) {
		c.start(other)
	}
	awaitMovers(t, moveWithin, time.Now(), []mover{stock.mover})
}

// dropPackets makes a host send its packets for some nodes to an unused hardware address.
func (n *network) dropPackets(from *host, to ...*node) {
	for _, target := range to {
		n.run("nsenter", from.enter("ip", "neigh", "replace", target.addr.String(), "lladdr", "02:00:00:00:00:ff",
			"dev", "eth0", "nud", "permanent")...)
	}
}

// probe runs the chart's readiness probe. Its name service still lists all nodes as ready.
func (c *cluster) probe(n *node) error {
	_, err := c.output(n, "health", "caught-up", "--ready-nodes", clusterName)
	return err
}

func awaitMovers(t *testing.T, limit time.Duration, since time.Time, movers []mover) {
	t.Helper()
	ctx, cancel := context.WithDeadline(t.Context(), since.Add(limit))
	defer cancel()
	var running sync.WaitGroup
	for _, m := range movers {
		running.Go(func() {
			err := m.works(ctx)
			for err != nil && ctx.Err() == nil {
				<-time.After(100 * time.Millisecond)
				err = m.works(ctx)
			}
			if err != nil {
				t.Errorf("%s does not work after %v: %v", m.name, limit, err)
			} else {
				t.Logf("%s works after %.1f s", m.name, time.Since(since).Seconds())
			}
		})
	}
	running.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// A stockConn has the defaults of nats.go, but starts with its first URL.
type stockConn struct {
	*nats.Conn
	notices atomic.Int64
}

func connectStock(t *testing.T, urls string, options ...nats.Option) *stockConn {
	c := &stockConn{}
	var err error
	options = append(options, nats.Token(clientToken), nats.DontRandomize(),
		nats.LameDuckModeHandler(func(*nats.Conn) { c.notices.Add(1) }))
	c.Conn, err = nats.Connect(urls, options...)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

func (c *stockConn) wantDisturbances(t *testing.T, notices int64, reconnects uint64) {
	t.Helper()
	if c.notices.Load() != notices || c.Stats().Reconnects != reconnects {
		t.Errorf("%d notices and %d reconnects, want %d and %d", c.notices.Load(), c.Stats().Reconnects, notices, reconnects)
	}
}

// startCoreClient keeps sending requests to itself and to nobody. It also monitors all replies.
func startCoreClient(t *testing.T, urls string) *stockConn {
	c := connectStock(t, urls)
	_, err := c.Subscribe("core.echo", func(m *nats.Msg) { _ = m.Respond(nil) })
	must(t, err)
	_, err = c.Subscribe("_INBOX.>", func(*nats.Msg) {})
	must(t, err)
	go func() {
		for ; !c.IsClosed(); <-time.After(100 * time.Millisecond) {
			_, _ = c.Request("core.echo", nil, time.Second)
			_, _ = c.Request("core.nobody", nil, time.Second)
		}
	}()
	return c
}

var namedQueues atomic.Int64

func newQueueName() string { return fmt.Sprint("Q", namedQueues.Add(1)) }

// A stockClient is a producer, and a worker that sends nothing while it waits.
type stockClient struct {
	mover
	*stockConn // of the producer
}

func startStockClient(t *testing.T, name, urls string, options ...nats.Option) stockClient {
	queue, received := newQueueName(), make(chan string, 1000)
	js, err := jetstream.New(connectStock(t, urls, options...).Conn)
	must(t, err)
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: queue, Retention: jetstream.WorkQueuePolicy})
	must(t, err)
	workers, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: consumer})
	must(t, err)
	_, err = workers.Consume(func(m jetstream.Msg) {
		received <- string(m.Data())
		_ = m.Ack()
	})
	must(t, err)
	producer := connectStock(t, urls, options...)
	return stockClient{mover{name, publishAndReceive(t, producer, queue, received)}, producer}
}

// startPushSubscriber has no heartbeats, so its connection stays silent.
func startPushSubscriber(t *testing.T, urls string) mover {
	queue, received := newQueueName(), make(chan string, 1000)
	js, err := connectStock(t, urls).JetStream()
	must(t, err)
	_, err = js.AddStream(&nats.StreamConfig{Name: queue})
	must(t, err)
	_, err = js.Subscribe(queue, func(m *nats.Msg) { received <- string(m.Data) }, nats.Durable(consumer))
	must(t, err)
	return mover{"nats.go with a push consumer", publishAndReceive(t, connectStock(t, urls), queue, received)}
}

func publishAndReceive(t *testing.T, producer *stockConn, subject string, received <-chan string) func(context.Context) error {
	js, err := jetstream.New(producer.Conn)
	must(t, err)
	return func(ctx context.Context) error {
		body := time.Now().String()
		attempt, cancel := context.WithTimeout(ctx, publishTimeout)
		defer cancel()
		if _, err := js.Publish(attempt, subject, []byte(body)); err != nil {
			return err
		}
		for {
			select {
			case got := <-received:
				if got == body {
					return nil
				}
			case <-ctx.Done():
				return errors.New("the message is stored, but has not arrived")
			}
		}
	}
}
