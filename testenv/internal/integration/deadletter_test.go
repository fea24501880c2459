package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func queueWithLetters(name, letters string) jetstream.StreamConfig {
	cfg := jetstream.StreamConfig{
		Name: name, Retention: jetstream.WorkQueuePolicy, Metadata: map[string]string{jsapi.MetaJobs: "true"},
	}
	if letters != "" {
		cfg.Metadata[jsapi.MetaDeadLetter] = letters
	}
	return cfg
}

func lettersOf(queue, name string) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: name, Discard: jetstream.DiscardNew, Metadata: map[string]string{jsapi.MetaDeadLetterFor: queue},
	}
}

// streamHolds waits until a stream has this many messages.
func (g *cluster) streamHolds(js jetstream.JetStream, name string, want uint64) (s jetstream.Stream) {
	g.t.Helper()
	poll.For(g.t, name+" fills", func(ctx context.Context) (err error) {
		s, err = js.Stream(ctx, name)
		if err == nil && s.CachedInfo().State.Msgs != want {
			err = fmt.Errorf("%d messages, want %d", s.CachedInfo().State.Msgs, want)
		}
		return err
	})
	return s
}

func TestAQueueAndItsDeadLettersShareAGroupInEitherOrder(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Groups = 2 }})
	g.bootstrap("n1")
	js, ctx := g.client("n1"), bounded(t)
	for _, cfg := range []jetstream.StreamConfig{
		queueWithLetters("A", "A_DEAD"), lettersOf("A", "A_DEAD"), lettersOf("B", "B_DEAD"), queueWithLetters("B", "B_DEAD"),
		lettersOf("OTHER", "C_DEAD"), queueWithLetters("C", ""),
	} {
		_, err := js.CreateStream(ctx, cfg)
		g.must(err)
	}
	if _, err := js.UpdateStream(ctx, queueWithLetters("C", "C_DEAD")); err == nil ||
		!strings.Contains(err.Error(), "another Raft group") {
		t.Fatalf("naming a stream in another group: %v", err)
	}
	g.must(js.DeleteStream(ctx, "C_DEAD"))
	_, err := js.CreateStream(ctx, lettersOf("C", "C_DEAD"))
	g.must(err)
	_, err = js.UpdateStream(ctx, queueWithLetters("C", "C_DEAD"))
	g.must(err)
	for _, name := range []string{"A", "B", "C"} {
		c, err := js.CreateConsumer(ctx, name, jetstream.ConsumerConfig{Durable: "w"})
		g.must(err)
		_, err = js.Publish(ctx, name, nil)
		g.must(err)
		job, err := c.Next()
		g.must(err)
		g.must(job.Term())
		g.streamHolds(js, name+"_DEAD", 1)
	}
}

// A thousand jobs die while their dead-letter stream has room for a hundred. The leader is killed while they die, while
// they move after the limit is raised, and during the redrive.
func TestDeadLettersMoveOnceAcrossLeaderKills(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("takes most of a minute; set SOAK=1")
	}
	t.Parallel()
	const jobs = 1000
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) { cfg.Groups = 4 }})
	ids := []string{"n1", "n2", "n3"}
	g.bootstrap(ids...)
	js := g.client("n1", "n2")
	nc := js.Conn()
	letters := lettersOf("Q", "D")
	letters.MaxMsgs = 100
	queue, err := js.CreateStream(bounded(t), queueWithLetters("Q", "D"))
	g.must(err)
	_, err = js.CreateStream(bounded(t), letters)
	g.must(err)
	workers, err := queue.CreateConsumer(bounded(t), jetstream.ConsumerConfig{Durable: "w", MaxDeliver: 1, AckWait: 2 * time.Second})
	g.must(err)
	// killLeader looks the leader up first, so that it can be killed right after start.
	killLeader := func(start func()) {
		var leader string
		poll.For(t, "finding the leader", func(ctx context.Context) error {
			info, err := queue.Info(ctx)
			if err == nil {
				leader = info.Cluster.Leader
			}
			return err
		})
		start()
		g.Kill(leader)
		g.Launch(leader)
		g.Ready(ids...)
	}
	publish := func(id string) {
		poll.For(t, "publishing", func(ctx context.Context) error {
			_, err := js.Publish(ctx, "Q", fmt.Appendf(nil, "%-128s", id), jetstream.WithMsgID(id))
			return err
		})
	}
	// work takes jobs one at a time until the consumer has delivered this many.
	work := func(deliveries uint64, finish func(jetstream.Msg) error) {
		poll.For(t, "working", func(ctx context.Context) error {
			for {
				info, err := workers.Info(ctx)
				if err != nil || info.Delivered.Consumer >= deliveries {
					return err
				}
				if job, err := workers.Next(jetstream.FetchMaxWait(attempt)); err == nil {
					g.must(finish(job))
				}
			}
		})
	}
	nak := func(job jetstream.Msg) error { return job.Nak() }
	for i := range jobs {
		publish(strconv.Itoa(i))
	}

	killLeader(func() { work(jobs/2, nak) })
	work(jobs, nak)
	poll.For(t, "900 wait", func(ctx context.Context) error {
		var info jsapi.ConsumerInfo
		reply, err := nc.RequestWithContext(ctx, "$JS.API.CONSUMER.INFO.Q.w", nil)
		if err == nil && (json.Unmarshal(reply.Data, &info) != nil || info.Holdfast == nil || info.Holdfast.Dead != jobs-100) {
			err = fmt.Errorf("consumer info %s", reply.Data)
		}
		return err
	})
	publish("work continues")
	work(jobs+1, func(job jetstream.Msg) error { return job.DoubleAck(bounded(t)) })
	g.streamHolds(js, "D", 100)

	// moving waits until the dead-letter stream has changed its size, without a pause in which the move could finish.
	moving := func(from uint64) {
		for ctx := bounded(t); ; {
			s, err := js.Stream(ctx, "D")
			if g.must(err); s.CachedInfo().State.Msgs != from {
				t.Logf("killing the leader at %d letters", s.CachedInfo().State.Msgs)
				return
			}
		}
	}
	killLeader(func() {
		letters.MaxMsgs = -1
		_, err := js.UpdateStream(bounded(t), letters)
		g.must(err)
		moving(100)
	})
	g.streamHolds(js, "Q", 0)
	g.streamHolds(js, "D", jobs)

	killLeader(func() {
		g.must(nc.PublishRequest("$JS.API.STREAM.REDRIVE.Q", nats.NewInbox(), nil))
		moving(jobs)
	})
	g.streamHolds(js, "D", 0)
	g.streamHolds(js, "Q", jobs)
	seen := make(map[string]bool)
	work(2*jobs+1, func(job jetstream.Msg) error {
		seen[string(job.Data())] = true
		return job.Ack()
	})
	if len(seen) != jobs {
		t.Errorf("%d different jobs came back, want %d", len(seen), jobs)
	}
}
