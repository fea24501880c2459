package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/node"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// cluster adds the assertions of this package to a cluster whose nodes find each other by gossip.
type cluster struct {
	*testcluster.Cluster

	t *testing.T
}

// newCluster prepares a cluster without nodes, whose membership changes within seconds.
func newCluster(t *testing.T, options testcluster.Options) *cluster {
	t.Helper()
	configure := options.Configure
	options.Gossip, options.Configure = true, func(cfg *node.Config) {
		cfg.Membership = membership.Settings{Stable: time.Second, ReapAfter: time.Second, Balance: time.Second}
		if configure != nil {
			configure(cfg)
		}
	}
	return &cluster{testcluster.New(t, options), t}
}

func (g *cluster) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// start adds a node with a --bootstrap-expect and starts it.
func (g *cluster) start(id string, expect int) {
	g.t.Helper()
	cfg := g.Config(id)
	cfg.BootstrapExpect = expect
	g.Add(&cfg)
	g.Launch(id)
}

// bootstrap starts the initial voters, in the order given, and waits until all serve.
func (g *cluster) bootstrap(order ...string) {
	g.t.Helper()
	for _, id := range order {
		g.start(id, len(order))
	}
	g.Ready(order...)
}

// patiently bounds what takes some seconds: gossip finds a death, a replica catches up, groups change one by one.
func patiently(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*soon)
	t.Cleanup(cancel)
	return ctx
}

// groups are the groups as a node sees them.
func (g *cluster) groups(id string) ([]replication.Status, error) {
	var out []replication.Status
	err := g.Admin(id, http.MethodGet, "/raft", &out)
	return out, err
}

// members waits until every running node of ids sees, in every group, exactly these voters and followers; a
// follower is written with a '-' behind it.
func (g *cluster) members(want string, ids ...string) {
	g.t.Helper()
	for _, id := range ids {
		poll.For(g.t, "members as "+id+" sees them", func() string {
			groups, err := g.groups(id)
			if err != nil {
				return err.Error()
			}
			for i := range groups {
				if got := roll(groups[i].Members); got != want {
					return fmt.Sprintf("group %d has %s, want %s", groups[i].Group, got, want)
				}
			}
			return ""
		})
	}
}

func roll(members []replication.Member) string {
	var out []string
	for _, m := range members {
		name := m.Node
		if !m.Voter {
			name += "-"
		}
		out = append(out, name)
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

// refused waits until a node gives up, and checks the setting and the text of its reason.
func (g *cluster) refused(n *testenv.Node, setting, text string) {
	g.t.Helper()
	running, err := n.Running()
	g.must(err)
	select {
	case err := <-running.Failed():
		isSetting(g.t, err, setting, text)
	case <-patiently(g.t).Done():
		g.t.Fatalf("node %s goes on: %v", n.ID(), running.Readiness())
	}
	stop(g.t, n.Kill)
}

// startRefused starts a node with data, and wants it to give up: at once, if its state says why, else when it has read
// the log.
func (g *cluster) startRefused(cfg *node.Config, setting, text string) {
	g.t.Helper()
	n := g.Add(cfg)
	if err := n.Start(bounded(g.t)); err != nil {
		isSetting(g.t, err, setting, text)
		return
	}
	g.refused(n, setting, text)
}

func isSetting(t *testing.T, err error, setting, text string) {
	t.Helper()
	var wrong *node.ConfigError
	if !errors.As(err, &wrong) || wrong.Setting != setting || !strings.Contains(wrong.Problem, text) {
		t.Fatalf("refused with %v; want %s with %q", err, setting, text)
	}
}

// wipe removes the files of a node that does not run.
func (g *cluster) wipe(id string) { g.must(os.RemoveAll(g.Get(id).Config().DataDir)) }

// traffic publishes numbered messages until end, each of them again until it is acknowledged.
type traffic struct {
	js   jetstream.JetStream
	stop context.CancelFunc
	done chan struct{}
	sent int
	err  error
}

// load makes the stream Q and publishes to it through the nodes given.
func (g *cluster) load(replicas int, ids ...string) *traffic {
	g.t.Helper()
	var urls []string
	for _, id := range ids {
		urls = append(urls, g.Get(id).URL())
	}
	nc, err := nats.Connect(strings.Join(urls, ","), nats.MaxReconnects(-1), nats.ReconnectWait(readyPoll))
	g.must(err)
	g.t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	g.must(err)
	poll.For(g.t, "the stream is made", func(ctx context.Context) error { // a change of leader may lose the answer
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{
			Name: "Q", Subjects: []string{"q.>"}, Replicas: replicas, Duplicates: time.Hour,
		})
		return err
	})
	ctx, cancel := context.WithCancel(g.t.Context())
	l := &traffic{js: js, stop: cancel, done: make(chan struct{})}
	go func() {
		defer close(l.done)
		tick := time.NewTicker(readyPoll)
		defer tick.Stop()
		for l.err == nil && (ctx.Err() == nil || l.sent == 0) {
			<-tick.C
			l.err = l.publish(ctx)
		}
	}()
	g.t.Cleanup(func() { l.stop(); <-l.done })
	return l
}

func (l *traffic) publish(ctx context.Context) error {
	text := fmt.Sprint(l.sent)
	until, cancel := context.WithTimeout(context.WithoutCancel(ctx), soon)
	defer cancel()
	for {
		try, cancel := context.WithTimeout(until, time.Second)
		_, err := l.js.Publish(try, "q.x", []byte(text), jetstream.WithMsgID(text), jetstream.WithRetryAttempts(0))
		cancel()
		if err == nil {
			l.sent++
			return nil
		}
		if until.Err() != nil {
			return fmt.Errorf("message %s was never acknowledged: %w", text, err)
		}
	}
}

// end ends the load and checks that everything acknowledged is there once, in its order.
func (l *traffic) end(t *testing.T) {
	t.Helper()
	l.stop()
	<-l.done
	if l.err != nil {
		t.Fatal(l.err)
	}
	var all jetstream.MessagesContext
	poll.For(t, "the stream has a leader", func() error {
		c, err := l.js.OrderedConsumer(t.Context(), "Q", jetstream.OrderedConsumerConfig{})
		if err == nil {
			all, err = c.Messages()
		}
		return err
	})
	defer all.Stop()
	for i := range l.sent {
		m, err := all.Next(jetstream.NextMaxWait(soon))
		if err != nil {
			t.Fatalf("message %d of %d: %v", i, l.sent, err)
		}
		if string(m.Data()) != fmt.Sprint(i) {
			t.Fatalf("%q where %d was published: lost or twice", m.Data(), i)
		}
	}
	if l.sent == 0 {
		t.Error("nothing was published")
	}
	t.Logf("%d messages, all there", l.sent)
}
