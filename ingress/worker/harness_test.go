package worker_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// patience ends a test that hangs.
const patience = 2 * time.Minute

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func receive[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(patience):
		t.Fatal("nothing was received")
		panic("unreachable")
	}
}

func oneGroup(c *node.Config) { c.Groups = 1 }

// startExampleQueue starts a node with a queue for the subjects emails.>.
func startExampleQueue(name string) (nc *nats.Conn, stop func()) {
	ctx, dir := context.Background(), must(os.MkdirTemp("", "worker"))
	cluster := must(testenv.StartCluster(ctx, 1, dir, &testenv.Ports{}, oneGroup))
	nc = must(nats.Connect(cluster.Nodes[0].URL()))
	queue := must(must(jetstream.New(nc)).CreateStream(ctx, jetstream.StreamConfig{
		Name: name, Subjects: []string{"emails.>"}, Retention: jetstream.WorkQueuePolicy,
		Metadata: map[string]string{"holdfast.jobs": "true", "holdfast.history": "HISTORY"},
	}))
	must(must(jetstream.New(nc)).CreateStream(ctx, jetstream.StreamConfig{
		Name: "HISTORY", Metadata: map[string]string{"holdfast.history_for": name},
	}))
	must(queue.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "workers"}))
	return nc, func() {
		nc.Close()
		_ = cluster.Stop(ctx)
		_ = os.RemoveAll(dir)
	}
}

// A queue is the job queue Q with its dead-letter stream, and a connection to it.
type queue struct {
	t  *testing.T
	nc *nats.Conn
	js jetstream.JetStream
}

func connect(t *testing.T, url string) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(url, nats.Name("tester"), nats.MaxReconnects(-1), nats.ReconnectWait(20*time.Millisecond),
		nats.Timeout(patience), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	check(t, err)
	t.Cleanup(nc.Close)
	return nc
}

func startQueue(t *testing.T, consumer jetstream.ConsumerConfig) *queue {
	t.Helper()
	return addQueue(t, testenv.Start(t, oneGroup).URL(), consumer)
}

func addQueue(t *testing.T, url string, consumer jetstream.ConsumerConfig) *queue {
	t.Helper()
	nc := connect(t, url)
	q := &queue{t, nc, must(jetstream.New(nc))}
	consumer.Durable, consumer.Metadata = "workers", map[string]string{"holdfast.retry_base": "0s"}
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "Q", Subjects: []string{"q.>"}, Retention: jetstream.WorkQueuePolicy, Metadata: map[string]string{
			"holdfast.jobs": "true", "holdfast.dead_letter": "Q_DEAD",
		}},
		{Name: "Q_DEAD", Discard: jetstream.DiscardNew, Metadata: map[string]string{"holdfast.dead_letter_for": "Q"}},
	} {
		poll.Until(t, func(ctx context.Context) error { _, err := q.js.CreateStream(ctx, cfg); return err })
	}
	poll.Until(t, func(ctx context.Context) error { _, err := q.js.CreateConsumer(ctx, "Q", consumer); return err })
	return q
}

// publish takes headers as names and values.
func (q *queue) publish(data string, headers ...string) {
	q.t.Helper()
	m := &nats.Msg{Subject: "q.run", Data: []byte(data), Header: nats.Header{jetstream.MsgIDHeader: {data}}}
	for i := 0; i < len(headers); i += 2 {
		m.Header.Set(headers[i], headers[i+1])
	}
	poll.Until(q.t, func(ctx context.Context) error { _, err := q.js.PublishMsg(ctx, m); return err })
}

func (q *queue) stream(name string) (info *jetstream.StreamInfo) {
	q.t.Helper()
	poll.Until(q.t, func(ctx context.Context) error {
		s, err := q.js.Stream(ctx, name)
		if err == nil {
			info = s.CachedInfo()
		}
		return err
	})
	return info
}

func (q *queue) consumer() (info *jetstream.ConsumerInfo) {
	q.t.Helper()
	poll.Until(q.t, func(ctx context.Context) error {
		c, err := q.js.Consumer(ctx, "Q", "workers")
		if err == nil {
			info = c.CachedInfo()
		}
		return err
	})
	return info
}

func (q *queue) awaitStored(name string, n uint64) {
	q.t.Helper()
	poll.For(q.t, name+" has the expected number of messages", func() bool { return q.stream(name).State.Msgs == n })
}

// addHistory gives the queue the history stream Q_HISTORY.
func (q *queue) addHistory() *queue {
	q.t.Helper()
	cfg := q.stream("Q").Config
	cfg.Metadata[jsapi.MetaHistory] = "Q_HISTORY"
	poll.Until(q.t, func(ctx context.Context) error { _, err := q.js.UpdateStream(ctx, cfg); return err })
	history := jetstream.StreamConfig{Name: "Q_HISTORY", Metadata: map[string]string{jsapi.MetaHistoryFor: "Q"}}
	poll.Until(q.t, func(ctx context.Context) error { _, err := q.js.CreateStream(ctx, history); return err })
	return q
}

// job sends a JOB request.
func (q *queue) job(verb jsapi.Verb, seq int) *jsapi.JobInfo {
	q.t.Helper()
	var reply jsapi.JobInfoResponse
	poll.Until(q.t, func(ctx context.Context) error {
		m, err := q.nc.RequestWithContext(ctx, jsapi.JobSubject("$JS.API", verb, "Q"), fmt.Appendf(nil, `{"seq":%d}`, seq))
		reply = jsapi.JobInfoResponse{}
		if err == nil {
			err = json.Unmarshal(m.Data, &reply)
		}
		if reply.Error != nil {
			return reply.Error
		}
		return err
	})
	return reply.JobInfo
}

// watchReplies returns the replies that workers send from now on, each as a message of its own.
func (q *queue) watchReplies() <-chan *nats.Msg {
	replies := make(chan *nats.Msg, 10_000)
	must(q.nc.Subscribe("$JS.ACK.>", func(m *nats.Msg) {
		count, _ := strconv.Atoi(m.Header.Get(wire.HeaderJobs))
		if count == 0 {
			replies <- m
		}
		for fields := range slices.Chunk(wire.SplitFields(m.Data, 3*count), 3) {
			replies <- &nats.Msg{Subject: string(fields[0]), Data: fields[2]}
		}
	}))
	check(q.t, q.nc.Flush())
	return replies
}

func awaitReply(t *testing.T, replies <-chan *nats.Msg, prefix string) {
	t.Helper()
	for {
		if m := receive(t, replies); strings.HasPrefix(string(m.Data), prefix) {
			return
		}
	}
}

func (q *queue) runOne(handle worker.Handler) error {
	return worker.RunOne(bounded(q.t), q.nc, worker.Config{Queue: "Q", OnError: func(err error) { q.t.Log(err) }}, handle)
}

// A running worker is stopped at the end of its test.
type running struct {
	stop func()
	wait func() error
}

func start(t *testing.T, nc *nats.Conn, cfg worker.Config, handle worker.Handler) running {
	cfg.Queue = "Q"
	if cfg.OnError == nil {
		cfg.OnError = func(err error) { t.Log(err) }
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- worker.Run(ctx, nc, cfg, handle) }()
	r := running{cancel, sync.OnceValue(func() error { return <-done })}
	t.Cleanup(func() { _ = r.wait() })
	return r
}
