package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestPushConsumerFollowsItsSubscribers(t *testing.T) {
	t.Parallel()
	js := testcluster.Connect(t, startWithFile(t, 1, "").Nodes[0].URL())
	nc, s := js.Conn(), newStream(t, js, jetstream.StreamConfig{Name: "S"})
	cfg := jetstream.ConsumerConfig{
		Durable: "C", DeliverSubject: "out.jobs", DeliverGroup: "workers", AckPolicy: jetstream.AckNonePolicy,
	}
	c, err := s.CreatePushConsumer(bounded(t), cfg)
	noError(t, err)
	want := func(bound bool, pending uint64) {
		t.Helper()
		info, err := c.Info(bounded(t))
		if err != nil || info.PushBound != bound || (!bound && info.NumPending != pending) {
			t.Fatalf("want bound %v and %d pending: %+v, %v", bound, pending, info, err)
		}
	}
	_, errWild := nc.QueueSubscribeSync("out.*", "workers-of-all")
	_, errPlain := nc.SubscribeSync("out.jobs")
	noError(t, errors.Join(errWild, errPlain))
	for i := range 3 {
		mustPublish(t, js, &nats.Msg{Subject: "S.a", Data: fmt.Append(nil, i)})
		want(false, 1)
		sub, err := nc.QueueSubscribeSync("out.jobs", "workers")
		noError(t, err)
		if m := nextMsg(t, sub); m.Subject != "S.a" || string(m.Data) != fmt.Sprint(i) {
			t.Fatalf("got %s %q, want message %d", m.Subject, m.Data, i)
		}
		want(true, 0)
		noError(t, sub.Unsubscribe())
		want(false, 0)
	}
	cfg.InactiveThreshold = 100 * time.Millisecond
	_, err = s.UpdatePushConsumer(bounded(t), cfg)
	noError(t, err)
	poll.For(t, "the consumer without subscribers is deleted", func() bool {
		_, err := c.Info(bounded(t))
		return errors.Is(err, jetstream.ErrConsumerNotFound)
	})
}

// On each node an ordered subscription must see every message once, and a member of its own deliver group at least once.
func TestPushConsumersOutlastLeaderChanges(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{Failover: true})
	conns := clients(t, c)
	js := conns[0]
	s := newStream(t, js, jetstream.StreamConfig{Name: "S", Replicas: 3})
	var ordered, grouped []*nats.Subscription
	for i := range conns {
		legacy, err := conns[i].Conn().JetStream(nats.MaxWait(soon))
		noError(t, err)
		o, errO := legacy.SubscribeSync("S.a", nats.OrderedConsumer(), nats.IdleHeartbeat(time.Second))
		g, errG := legacy.QueueSubscribeSync("S.a", fmt.Sprint("g", i), nats.AckWait(3*time.Second))
		noError(t, errors.Join(errO, errG))
		ordered, grouped = append(ordered, o), append(grouped, g)
	}
	allReceive := func(event string) {
		began := time.Now()
		testcluster.Publish(t, js, "S.a", event)
		for i := range conns {
			if got := string(nextMsg(t, ordered[i]).Data); got != event {
				t.Fatalf("ordered subscription %d got %q, want %q", i, got, event)
			}
			for got := ""; got != event; {
				m := nextMsg(t, grouped[i])
				got, _ = string(m.Data), m.Ack() // a lost ack only causes a redelivery
			}
		}
		t.Logf("%s: all received after %v", event, time.Since(began))
	}
	allReceive("start")
	poll.For(t, "the leader steps down", func() bool {
		reply, err := js.Conn().RequestWithContext(bounded(t), "$JS.API.STREAM.LEADER.STEPDOWN.S", nil)
		return err == nil && strings.Contains(string(reply.Data), `"success":true`)
	})
	allReceive("step-down")

	info, err := s.Info(bounded(t))
	noError(t, err)
	old := c.Get(info.Cluster.Leader)
	if old == c.Nodes[0] {
		js = conns[1]
	}
	stop(t, old.Kill)
	allReceive("crash")
}

// A listing of a bucket that is being written sees every key, and another stream of the group keeps taking publishes.
// With a history of 1 it can miss a key that is replaced meanwhile, as on JetStream: the key moves to the end of the
// stream, and nats.go stops after as many messages as were pending at the start.
func TestListingALargeBucketWhileItIsWritten(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("writes 400,000 keys; set SOAK=1")
	}
	const keys = 200_000
	url := startWithFile(t, 1, "").Nodes[0].URL()
	js, writer := testcluster.Connect(t, url), testcluster.Connect(t, url)
	newStream(t, js, jetstream.StreamConfig{Name: "S"})
	for _, history := range []uint8{1, 5} {
		bucket := fmt.Sprint("B", history)
		kv, err := js.CreateKeyValue(bounded(t), jetstream.KeyValueConfig{Bucket: bucket, History: history})
		noError(t, err)
		for i := range keys {
			_, err := writer.PublishAsync(fmt.Sprint("$KV.", bucket, ".k", i), []byte("v"), jetstream.WithStallWait(soon))
			noError(t, err)
		}
		<-writer.PublishAsyncComplete()
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var longest time.Duration
		replaced := make(map[string]bool)
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				began, key := time.Now(), fmt.Sprint("k", i*7919%keys)
				replaced[key] = history == 1
				_, errKV := writer.Publish(context.WithoutCancel(ctx), "$KV."+bucket+"."+key, []byte("w"))
				_, errS := writer.Publish(context.WithoutCancel(ctx), "S.a", nil)
				longest = max(longest, time.Since(began))
				if errKV != nil || errS != nil {
					t.Error(errKV, errS)
					return
				}
			}
		})
		began := time.Now()
		listed, err := kv.Keys(bounded(t))
		took := time.Since(began)
		cancel()
		wg.Wait()
		noError(t, err)
		for i := range keys {
			key := fmt.Sprint("k", i)
			if _, found := slices.BinarySearch(listed, key); !found && !replaced[key] {
				t.Fatalf("history %d: %s is not among the %d listed keys", history, key, len(listed))
			}
		}
		t.Logf("history %d: listed in %v; the slowest pair of publishes took %v", history, took, longest)
	}
}
