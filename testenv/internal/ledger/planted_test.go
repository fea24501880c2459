//go:build planted_nosync

package ledger

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// A node whose log does not sync loses power. Both checks must report lost messages then, and none before.
func TestPlantedMissingSyncIsCaught(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	bin, err := process.Build(t.Context(), "../../..", t.TempDir(), "powerloss", "planted_nosync")
	must(err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, err := process.New(process.Config{Bin: bin, Dir: t.TempDir(), Nodes: 1, Args: []string{"--disk-ballast", "0"}})
	must(err)
	defer c.Close()
	start := func() jetstream.JetStream {
		must(errors.Join(c.StartAll(), c.WaitReady(ctx)))
		nc, err := nats.Connect(c.URLs(), nats.NoReconnect())
		must(err)
		t.Cleanup(nc.Close)
		js, err := jetstream.New(nc)
		must(err)
		return js
	}
	l := New(Config{Subject: "Q"})
	check := func(js jetstream.JetStream) (stored, delivered *Result) {
		s, err := js.Stream(ctx, "Q")
		must(err)
		stored, err = l.CheckStream(ctx, s, l.Acked())
		must(err)
		return stored, l.CheckDeliveries()
	}

	_, err = start().CreateStream(ctx, jetstream.StreamConfig{Name: "Q"})
	must(errors.Join(err, c.Nodes[0].Stop())) // a graceful shutdown syncs, so that the stream remains
	js := start()
	stop := l.Start(ctx, Through(js))
	poll.For(t, "publishes", func() bool { return l.Acked() >= 200 })
	must(stop())
	stored, _ := check(js)
	must(stored.Err())

	must(c.KillAll())
	js = start()
	consumer, err := js.CreateConsumer(ctx, "Q", jetstream.ConsumerConfig{Durable: "C"})
	must(err)
	for range consumer.CachedInfo().NumPending {
		m, err := consumer.Next()
		must(err)
		l.Work(m)
	}
	stored, delivered := check(js)
	if t.Log(stored); stored.Lost == 0 || delivered.Lost != stored.Lost || stored.Err() == nil {
		t.Errorf("the stream has %v; the worker has %v", stored, delivered)
	}
}
