package main

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// fillKeys creates a stream whose first message is the only one of its subject, and whose 44 others share six subjects.
func (x *importTest) fillKeys(cfg jetstream.StreamConfig) jetstream.Stream {
	s := x.fill(cfg, 0)
	x.publish(cfg.Name + ".rare")
	for i := range 44 {
		x.publish(fmt.Sprint(cfg.Name, ".k.", i%6))
	}
	return s
}

func (x *importTest) addLastPerSubject(s jetstream.Stream, name string, filters ...string) {
	value(s.CreateConsumer(x.ctx, jetstream.ConsumerConfig{
		Durable: name, DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubjects: filters, AckWait: time.Hour,
	}))(x.t)
}

// wantOnBothSides expects the copy of a consumer to deliver the sequences, and the original those that it has not yet.
func (x *importTest) wantOnBothSides(stream, name string, seqs ...uint64) {
	x.t.Helper()
	x.wantDeliveries(stream, name, len(seqs), seqs...)
	original := value(x.old.Consumer(x.ctx, stream, name))(x.t)
	for _, want := range seqs[original.CachedInfo().NumAckPending:] {
		if got := value(value(original.Next(jetstream.FetchContext(x.ctx)))(x.t).Metadata())(x.t).Sequence.Stream; got != want {
			x.t.Fatalf("%s %s: the source delivered %d, the copy %d", stream, name, got, want)
		}
	}
}

func TestImportedLastPerSubjectConsumersDeliverWhatTheOriginalsWould(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	idle := x.fillKeys(jetstream.StreamConfig{Name: "IDLE"})
	x.addLastPerSubject(idle, "all", "IDLE.>")
	x.addLastPerSubject(idle, "some", "IDLE.rare", "IDLE.k.0")

	// Messages that follow a consumer's creation are all delivered, and do not replace its initial values.
	live := x.fillKeys(jetstream.StreamConfig{Name: "LIVE"})
	for _, name := range []string{"unused", "begun", "holding", "finished"} {
		x.addLastPerSubject(live, name, "LIVE.>")
	}
	x.publish("LIVE.rare", "LIVE.k.0", "LIVE.k.0")
	x.take(live, "begun", 1)
	x.take(live, "holding", 2, 1, 40)
	x.take(live, "finished", 8)

	x.run(shell.ExitOK, x.url, nil, "", "consumer all: 7 messages to deliver", "the counts are verified")
	x.wantOnBothSides("IDLE", "all", 1, 40, 41, 42, 43, 44, 45)
	x.wantOnBothSides("IDLE", "some", 1, 44)
	initial, later := []uint64{1, 40, 41, 42, 43, 44, 45}, []uint64{46, 47, 48}
	x.wantOnBothSides("LIVE", "unused", slices.Concat(initial, later)...)
	x.wantOnBothSides("LIVE", "holding", slices.Concat(initial, later)...)
	x.wantOnBothSides("LIVE", "begun", slices.Concat(initial[1:], later)...)
	x.wantOnBothSides("LIVE", "finished", later[1:]...)
}

func TestImportedLastPerSubjectConsumerFollowsARestartedSource(t *testing.T) {
	t.Parallel()
	options := sourceOptions(t)
	source := startSource(t, options.Clone())
	x := startImportFrom(t, source)
	keys := x.fillKeys(jetstream.StreamConfig{Name: "KEYS"})
	x.addLastPerSubject(keys, "c", "KEYS.rare", "KEYS.k.0")
	x.take(keys, "c", 1)
	source.Shutdown()
	source.WaitForShutdown()

	x = startImportFrom(t, startSource(t, options))
	x.run(shell.ExitOK, x.url, nil, "", "the counts are verified")
	x.wantOnBothSides("KEYS", "c", 2, 8, 14, 20, 26, 32, 38, 44) // nats-server has forgotten the initial values
}

// A first import gives the consumer a creation time after the messages that followed its initial values.
func TestImportSkipsNothingIfALastPerSubjectConsumerIsNewerThanItsPosition(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	x.addLastPerSubject(x.fill(jetstream.StreamConfig{Name: "KEYS"}, 1), "c", "KEYS.>")
	x.publish("KEYS.0", "KEYS.0")
	x.run(shell.ExitOK, x.url, nil, "", "consumer c: 3 messages to deliver")

	y := startImportTest(t)
	var out bytes.Buffer
	args := []string{"import", "--from", x.url, "--from-token", "t0ken", "--to", y.url, "--to-token", "t0ken"}
	if code := run(&shell.Env{Context: y.ctx, Stdout: &out, Stderr: &out, Args: args}); code != shell.ExitOK {
		t.Fatalf("exit code %d:\n%s", code, &out)
	}
	y.wantDeliveries("KEYS", "c", 3, 1, 2, 3)
}
