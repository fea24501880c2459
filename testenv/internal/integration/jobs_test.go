package integration

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// jobLog records deliveries by consumer sequence, which is the order in which their leases began.
type jobLog struct {
	mu   sync.Mutex
	runs map[uint64]jetstream.Msg
}

// work fails the first attempt of every tenth job.
func (l *jobLog) work(m jetstream.Msg) {
	meta, _ := m.Metadata() // of a delivery
	l.mu.Lock()
	l.runs[meta.Sequence.Consumer] = m
	l.mu.Unlock()
	if meta.Sequence.Stream%10 == 0 && meta.NumDelivered == 1 {
		_ = m.Nak() // if it is lost, the lease expires
		return
	}
	_ = m.Ack() // likewise
}

func (l *jobLog) inOrder() (runs []jetstream.Msg) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, seq := range slices.Sorted(maps.Keys(l.runs)) {
		runs = append(runs, l.runs[seq])
	}
	return runs
}

func metricsOf(t *testing.T, n *testenv.Node) string {
	t.Helper()
	_, body := monitoringGet(t, n, "/metrics")
	return body
}

// The crash must be the only leader change. So leaders are not balanced, and the cluster keeps its long timeouts.
func TestJobsRunInKeyOrderAcrossALeaderCrash(t *testing.T) {
	t.Parallel()
	const keys, jobs = 5, 100
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.Groups, cfg.Membership.Balance = 1, time.Hour
	}})
	conns := clients(t, c)
	s := newStream(t, conns[0], jetstream.StreamConfig{
		Name: "Q", Replicas: 3, Retention: jetstream.WorkQueuePolicy, Metadata: map[string]string{"holdfast.jobs": "true"},
	})
	leader := c.Get(s.CachedInfo().Cluster.Leader)
	at := slices.Index(c.Nodes, leader)
	conns = slices.Delete(conns, at, at+1)
	js := conns[0]

	mustPublish(t, js, &nats.Msg{Subject: "Q.later", Header: nats.Header{"Holdfast-Delay": {"1h"}}})
	for i := range jobs {
		h := nats.Header{"Holdfast-Key": {fmt.Sprint(i % keys)}, "Holdfast-Priority": {fmt.Sprint(i % 9)}}
		mustPublish(t, js, &nats.Msg{Subject: "Q.now", Header: h})
	}
	mustPublish(t, js, &nats.Msg{Subject: "Q.long", Header: nats.Header{"Holdfast-Priority": {"9"}}})
	consumer, err := js.CreateConsumer(bounded(t), "Q", jetstream.ConsumerConfig{
		Durable: "W", AckWait: time.Minute, Metadata: map[string]string{"holdfast.retry_max": "10ms"},
	})
	noError(t, err)
	long, err := consumer.Next(jetstream.FetchContext(bounded(t)))
	noError(t, err)
	extended, err := js.Conn().RequestWithContext(bounded(t), long.Reply(), []byte("+WPI 10m"))
	if err != nil || len(extended.Data) > 0 || long.Subject() != "Q.long" {
		t.Fatalf("extending the lease of %s: %+v, %v", long.Subject(), extended, err)
	}
	if metrics := metricsOf(t, leader); !strings.Contains(metrics, fmt.Sprintf(`state="blocked",stream="Q"} %d`, jobs-keys)) {
		t.Errorf("no count of the blocked jobs in\n%s", metrics)
	}
	cfg := consumer.CachedInfo().Config
	cfg.AckWait = time.Second // for the deliveries and acks that the crash loses
	_, err = js.UpdateConsumer(bounded(t), "Q", cfg)
	noError(t, err)

	log := &jobLog{runs: map[uint64]jetstream.Msg{}}
	for _, js := range conns {
		worker, err := js.Consumer(bounded(t), "Q", "W")
		noError(t, err)
		consuming, err := worker.Consume(log.work, jetstream.PullMaxMessages(2))
		noError(t, err)
		t.Cleanup(consuming.Stop)
	}
	poll.For(t, "some jobs have run", func() bool { return len(log.inOrder()) > jobs/5 })
	stop(t, leader.Kill)
	poll.For(t, "only the delayed and the long job are left", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // the crashed leader may have had the request
		defer cancel()
		s, err := js.Stream(ctx, "Q")
		return err == nil && s.CachedInfo().State.Msgs == 2
	})
	poll.For(t, "the ack is confirmed", long.DoubleAck)

	last, ran := map[string]uint64{}, map[uint64]bool{}
	for _, m := range log.inOrder() {
		meta, _ := m.Metadata()
		key, seq := m.Headers().Get("Holdfast-Key"), meta.Sequence.Stream
		if m.Subject() != "Q.now" || seq < last[key] {
			t.Errorf("job %d on %s ran after job %d of the key %q", seq, m.Subject(), last[key], key)
		}
		last[key], ran[seq] = seq, true
	}
	if len(ran) != jobs {
		t.Errorf("%d jobs ran, want %d", len(ran), jobs)
	}
}
