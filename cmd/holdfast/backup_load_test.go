package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// backupClient fills a cluster before a backup, and checks a restored one.
type backupClient struct {
	t   *testing.T
	ctx context.Context //nolint:containedctx // the test's
	url string
	js  jetstream.JetStream
}

func newBackupClient(ctx context.Context, t *testing.T, url string) *backupClient {
	t.Helper()
	return &backupClient{t, ctx, url, testcluster.Connect(t, url, nats.NoReconnect())}
}

func (c *backupClient) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *backupClient) stream(name string) jetstream.Stream {
	c.t.Helper()
	s, err := c.js.Stream(c.ctx, name)
	c.must(err)
	return s
}

// takeJob takes the next job of the queue JOBS, which must have this payload and be this attempt.
func (c *backupClient) takeJob(payload string, attempt uint64) jetstream.Msg {
	c.t.Helper()
	workers, err := c.js.Consumer(c.ctx, "JOBS", "workers")
	c.must(err)
	job, err := workers.Next(jetstream.FetchMaxWait(30 * time.Second))
	c.must(err)
	meta, err := job.Metadata()
	c.must(err)
	if string(job.Data()) != payload || meta.NumDelivered != attempt {
		c.t.Fatalf("got attempt %d of %q, want attempt %d of %q", meta.NumDelivered, job.Data(), attempt, payload)
	}
	return job
}

// addJobs leaves a job in each state, and a key-value bucket.
func (c *backupClient) addJobs() {
	c.t.Helper()
	queueTest{c.t, c.url}.want(shell.ExitOK, "add JOBS --subjects jobs.> --ack-wait 1h")
	publish := func(payload string, header nats.Header) {
		_, err := c.js.PublishMsg(c.ctx, &nats.Msg{Subject: "jobs.a", Data: []byte(payload), Header: header})
		c.must(err)
	}
	settle := func(job jetstream.Msg, reply string) {
		_, err := c.js.Conn().RequestWithContext(c.ctx, job.Reply(), []byte(reply))
		c.must(err)
	}
	publish("delayed", nats.Header{"Holdfast-Delay": {"24h"}})
	for payload, reply := range map[string]string{"done": "+ACK", "dead": "+TERM", "running": "+WPI"} {
		publish(payload, nil)
		settle(c.takeJob(payload, 1), reply)
	}
	publish("retried", nil)
	for attempt := range uint64(2) {
		settle(c.takeJob("retried", attempt+1), `-NAK {"delay":1}`)
	}
	kv, err := c.js.CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "B"})
	c.must(err)
	_, err = kv.PutString(c.ctx, "key", "value")
	c.must(err)
}

// checkJobs checks what addJobs has left.
func (c *backupClient) checkJobs() {
	c.t.Helper()
	poll.Until(c.t, func() error {
		reply, err := c.js.Conn().Request("$JS.API.CONSUMER.INFO.JOBS.workers", nil, 5*time.Second)
		if err != nil {
			return err
		}
		var info struct{ Holdfast jsapi.JobCounts }
		err = json.Unmarshal(reply.Data, &info)
		if want := (jsapi.JobCounts{Delayed: 1, Ready: 1, Running: 1}); err != nil || !reflect.DeepEqual(info.Holdfast, want) {
			return fmt.Errorf("want the jobs %+v, got %s", want, reply.Data)
		}
		return nil
	})
	c.must(c.takeJob("retried", 3).DoubleAck(c.ctx))
	if letter, err := c.stream("JOBS_DEAD").GetMsg(c.ctx, 1); err != nil || string(letter.Data) != "dead" {
		c.t.Errorf("the dead letter: %+v, %v", letter, err)
	}
	if ack, err := c.js.Publish(c.ctx, "jobs.a", []byte("new")); err != nil || ack.Duplicate || ack.Sequence < 6 {
		c.t.Errorf("a new job: %+v, %v", ack, err)
	}
	c.takeJob("new", 1)
	kv, err := c.js.KeyValue(c.ctx, "B")
	c.must(err)
	if entry, err := kv.Get(c.ctx, "key"); err != nil || string(entry.Value()) != "value" {
		c.t.Errorf("the key: %+v, %v", entry, err)
	}
}

// numbered returns the incompressible payload with a number.
func numbered(n uint64, size int) []byte {
	var seed [32]byte
	copy(seed[:], strconv.FormatUint(n, 10))
	payload := make([]byte, size)
	_, _ = rand.NewChaCha8(seed).Read(payload)
	return payload
}

// checkNumbered reads a whole stream, which must have so many messages, each the payload with its sequence.
func (c *backupClient) checkNumbered(name string, count uint64, size int) {
	c.t.Helper()
	s := c.stream(name)
	state := s.CachedInfo().State
	if state.Msgs != count || state.LastSeq != count {
		c.t.Fatalf("%s: %+v, want %d messages", name, state, count)
	}
	reader, err := s.OrderedConsumer(c.ctx, jetstream.OrderedConsumerConfig{})
	c.must(err)
	messages, err := reader.Messages()
	c.must(err)
	defer messages.Stop()
	for seq := uint64(1); seq <= state.LastSeq; seq++ {
		m, err := messages.Next(jetstream.NextContext(c.ctx))
		c.must(err)
		if !bytes.Equal(m.Data(), numbered(seq, size)) {
			c.t.Fatalf("%s: message %d has another payload", name, seq)
		}
	}
}

// startLoad publishes to the stream LOAD at the level "leader", and keeps creating, changing and deleting streams.
func (c *backupClient) startLoad() (load *testcluster.Load, stop func()) {
	c.t.Helper()
	_, err := c.js.CreateStream(c.ctx, jetstream.StreamConfig{Name: "LOAD", Metadata: map[string]string{"holdfast.ack": "leader"}})
	c.must(err)
	load = testcluster.StartLoad(c.t, c.js, "LOAD")
	ctx, cancel := context.WithCancel(c.ctx)
	var wg sync.WaitGroup
	for _, name := range []string{"CHURN1", "CHURN2"} {
		wg.Go(func() {
			for logged := false; ctx.Err() == nil; {
				_, created := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".old"}})
				_, updated := c.js.UpdateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".new"}})
				if err := errors.Join(created, updated, c.js.DeleteStream(ctx, name)); err != nil && ctx.Err() == nil && !logged {
					logged = true
					c.t.Logf("%s: %v", name, err)
				}
			}
		})
	}
	stop = func() { cancel(); load.Stop(); wg.Wait() }
	c.t.Cleanup(stop)
	poll.For(c.t, "the load begins", func() bool { return load.Acked() >= 20 })
	return load, stop
}

// checkLoad checks what startLoad has left: each of its changing streams either works or can be created.
func (c *backupClient) checkLoad(load *testcluster.Load, acked int) {
	c.t.Helper()
	s := c.stream("LOAD")
	if state := s.CachedInfo().State; state.Msgs != state.LastSeq {
		c.t.Errorf("LOAD has gaps: %+v", state)
	}
	load.Check(c.t, s, acked)
	for _, name := range []string{"CHURN1", "CHURN2"} {
		// The backup may have caught a deletion, which the restored cluster completes in the background.
		poll.For(c.t, name+" to work", func(ctx context.Context) error {
			s, err := c.js.Stream(ctx, name)
			if errors.Is(err, jetstream.ErrStreamNotFound) {
				s, err = c.js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".old"}})
			}
			if err != nil {
				return err
			}
			subject := s.CachedInfo().Config.Subjects[0]
			if _, err := c.js.Publish(ctx, subject, nil, jetstream.WithExpectStream(name)); err != nil {
				return err
			}
			return c.js.DeleteStream(ctx, name)
		})
	}
	if s, err := c.js.CreateStream(c.ctx, jetstream.StreamConfig{Name: "AFTER"}); err != nil || s.CachedInfo().State.LastSeq != 0 {
		c.t.Errorf("a new stream is not empty, or: %v", err)
	}
}
