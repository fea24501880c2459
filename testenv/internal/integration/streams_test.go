package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// clients connects to each node.
func clients(t *testing.T, c *testcluster.Cluster) (all []jetstream.JetStream) {
	t.Helper()
	for _, n := range c.Nodes {
		all = append(all, testcluster.Connect(t, n.URL()))
	}
	return all
}

// Whoever was told that a stream or a consumer was made can use it through any node at once, and whoever was told
// that it was deleted finds nothing (https://github.com/nats-io/nats-server/issues/8410).
func TestWhatWasMadeIsThereForAll(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{})
	js := clients(t, c)
	for i := range 10 {
		first, second, third := js[i%3], js[(i+1)%3], js[(i+2)%3]
		testcluster.Retry(t, func(ctx context.Context) error {
			_, err := first.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3})
			return err
		})
		var cons jetstream.Consumer
		testcluster.Retry(t, func(ctx context.Context) (err error) {
			cons, err = second.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{
				Durable: "c", AckPolicy: jetstream.AckExplicitPolicy,
			})
			return err
		})
		testcluster.Retry(t, func(ctx context.Context) error {
			_, err := third.Consumer(ctx, "S", "c")
			return err
		})
		testcluster.Publish(t, third, "s.x", strconv.Itoa(i))
		m, err := cons.Next(jetstream.FetchMaxWait(soon))
		if err != nil || string(m.Data()) != strconv.Itoa(i) {
			t.Fatalf("round %d: got %v, %v", i, m, err)
		}
		drop(t, second, "S")
		testcluster.Retry(t, func(ctx context.Context) error {
			_, err := third.Stream(ctx, "S")
			switch {
			case errors.Is(err, jetstream.ErrStreamNotFound):
				return nil
			case err == nil:
				t.Fatalf("round %d: a deleted stream is there", i)
			}
			return err
		})
	}
}

// drop deletes a stream.
func drop(t *testing.T, js jetstream.JetStream, name string) {
	t.Helper()
	testcluster.Retry(t, func(ctx context.Context) error {
		err := js.DeleteStream(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) { // the call before did it
			return nil
		}
		return err
	})
}

// recreateRows is more than the log keeps behind snapshots in TestRecreatedStreamOfANodeThatWasAway.
const recreateRows = 120

// While a node is away, a stream is deleted and another of its name is made, and the log behind that is cut: the
// node that comes back, and leads, has the new stream only (https://github.com/nats-io/nats-server/issues/8413).
func TestRecreatedStreamOfANodeThatWasAway(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.InfoLevel)
	c := testcluster.Start(t, 3, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		cfg.Retention = replication.DefaultRetention()
		cfg.Retention.MinTrailing, cfg.Retention.MaxTrailing = 64, 64
		cfg.Retention.SnapshotAge, cfg.Retention.SnapshotCheck = 100*time.Millisecond, 50*time.Millisecond
		if cfg.NodeID == "n3" {
			cfg.Logger = zap.New(core)
		}
	}})
	js := clients(t, c)[0]
	create := func(subject string, consumers ...string) {
		t.Helper()
		testcluster.Retry(t, func(ctx context.Context) error {
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{subject}, Replicas: 3})
			return err
		})
		for _, name := range consumers {
			testcluster.Retry(t, func(ctx context.Context) error {
				_, err := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{
					Durable: name, AckPolicy: jetstream.AckExplicitPolicy,
				})
				return err
			})
		}
	}
	create("old.>", "a", "b")
	for i := range 20 {
		testcluster.Publish(t, js, "old.x", "old "+strconv.Itoa(i))
	}
	g := &cluster{c, t}
	stop(t, c.Nodes[2].Kill)
	drop(t, js, "S")
	dropped := max(g.streamGroup("n1").LastLog, g.streamGroup("n2").LastLog)
	create("new.>", "c")
	for i := range recreateRows {
		testcluster.Publish(t, js, "new.x", "new "+strconv.Itoa(i))
	}
	for _, id := range []string{"n1", "n2"} {
		poll.For(t, "compaction on "+id, func() string {
			if first := g.streamGroup(id).FirstLog; first <= dropped+1 {
				return fmt.Sprintf("the log begins at %d, and the stream was deleted by %d", first, dropped)
			}
			return ""
		})
	}
	before := logs.FilterMessage("installed a snapshot").Len()
	if err := errors.Join(c.Nodes[2].Start(bounded(t)), c.WaitReady(bounded(t))); err != nil {
		t.Fatal(err)
	}
	g.leads("n3")
	if logs.FilterMessage("installed a snapshot").Len() == before {
		t.Error("the log was not cut: the node that was away needed no snapshot")
	}
	var s jetstream.Stream
	back := clients(t, c)[2]
	testcluster.Retry(t, func(ctx context.Context) (err error) {
		s, err = back.Stream(ctx, "S")
		return err
	})
	info := s.CachedInfo()
	if info.State.Msgs != recreateRows || info.State.Consumers != 1 || !slices.Equal(info.Config.Subjects, []string{"new.>"}) {
		t.Errorf("the stream has %+v and subjects %q", info.State, info.Config.Subjects)
	}
	testcluster.Retry(t, func(ctx context.Context) error {
		m, err := s.GetMsg(ctx, 1)
		if err == nil && string(m.Data) != "new 0" {
			t.Errorf("message 1 is %+v", m)
		}
		return err
	})
}

// streamGroup returns the status of group 1 on a node.
func (g *cluster) streamGroup(id string) replication.Status {
	g.t.Helper()
	groups, err := g.groups(id)
	if err != nil {
		g.t.Fatal(err)
	}
	return groups[1]
}

// leads hands group 1 to a node and waits until it leads.
func (g *cluster) leads(id string) {
	g.t.Helper()
	poll.For(g.t, "leader "+id, func() string {
		groups, err := g.groups(id)
		if err != nil {
			return err.Error()
		}
		st := groups[1]
		switch {
		case st.Role == replication.RoleLeader && st.Replicating:
			return ""
		case st.Leader == "" || st.Leader == id:
			return "it is being elected"
		}
		var done any
		return fmt.Sprint("asked ", st.Leader, ": ", g.Admin(st.Leader, http.MethodPost, "/transfer?group=1&to="+id, &done))
	})
}

// Messages that a worker gave back for later come when they are due, neither before nor never, though the node is
// killed meanwhile (https://github.com/nsqio/nsq/issues/674).
func TestDelaysOutliveTheNode(t *testing.T) {
	t.Parallel()
	const count, delay = 200, 3 * time.Second
	n := testenv.Start(t)
	nc, c := queue(t, n, 1)
	for i := range count {
		if err := nc.Publish("q.x", []byte(strconv.Itoa(i))); err != nil {
			t.Fatal(err)
		}
	}
	given := make(map[string]time.Time)
	for len(given) < count {
		m, err := c.Next(jetstream.FetchMaxWait(soon))
		if err != nil {
			t.Fatal(err)
		}
		given[string(m.Data())] = time.Now()
		nak := fmt.Sprintf(`-NAK {"delay":%d}`, delay) // with a reply, it is answered once it is kept
		if _, err := nc.RequestWithContext(bounded(t), m.Reply(), []byte(nak)); err != nil {
			t.Fatal(err)
		}
	}
	stop(t, n.Kill)
	if err := errors.Join(n.Start(bounded(t)), n.WaitReady(bounded(t))); err != nil {
		t.Fatal(err)
	}
	for range count {
		m, err := c.Next(jetstream.FetchMaxWait(soon))
		if err != nil {
			t.Fatal(err)
		}
		since, ok := given[string(m.Data())]
		if late := time.Since(since); !ok || late < delay {
			t.Fatalf("%q was given back and came again %v later", m.Data(), late)
		}
		delete(given, string(m.Data()))
		if err := m.DoubleAck(bounded(t)); err != nil {
			t.Fatal(err)
		}
	}
}
