package chaos

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	jobSize = 256 << 10
	// jobWait is how long an answer is waited for before the next try.
	jobWait = 2 * time.Second
	// noRoom is JetStream's "insufficient resources".
	noRoom jetstream.ErrorCode = 10023
)

// jobs is a work queue of large, numbered messages, and what its one client was told of each.
type jobs struct {
	t       *testing.T
	js      jetstream.JetStream
	workers jetstream.Consumer
	last    uint64
	owed    map[uint64]bool // acknowledged, and not worked off
	refused map[uint64]bool
}

func newJobs(ctx context.Context, t *testing.T, urls string) *jobs {
	t.Helper()
	nc, err := nats.Connect(urls, nats.MaxReconnects(-1))
	must(t, "connecting", err)
	t.Cleanup(nc.Close)
	j := &jobs{t: t, owed: map[uint64]bool{}, refused: map[uint64]bool{}}
	j.js, err = jetstream.New(nc)
	must(t, "using JetStream", err)
	j.retry(ctx, "making the queue", func(ctx context.Context) error {
		s, err := j.js.CreateStream(ctx, jetstream.StreamConfig{Name: "jobs", Replicas: 3, Retention: jetstream.WorkQueuePolicy})
		if err == nil {
			j.workers, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "workers"})
		}
		return err
	})
	return j
}

func (j *jobs) retry(ctx context.Context, what string, f func(context.Context) error) {
	j.t.Helper()
	must(j.t, what, process.Until(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, jobWait)
		defer cancel()
		return f(ctx)
	}))
}

// job is its number, then noise that the number decides: what compresses takes no room.
func job(n uint64) []byte {
	body := make([]byte, jobSize)
	binary.BigEndian.PutUint64(body, n)
	_, _ = rand.NewChaCha8([32]byte(body)).Read(body[8:]) // never fails
	return body
}

// publish sends the next job, once.
func (j *jobs) publish(ctx context.Context) error {
	j.last++
	_, err := j.js.Publish(ctx, "jobs", job(j.last))
	if api, ok := errors.AsType[*jetstream.APIError](err); ok && api.ErrorCode == noRoom {
		j.refused[j.last] = true
	} else if err == nil {
		j.owed[j.last] = true
	}
	return err
}

// store publishes until jobs of so many bytes are acknowledged.
func (j *jobs) store(ctx context.Context, size int) {
	j.t.Helper()
	for range size / jobSize {
		j.retry(ctx, "publishing", j.publish)
	}
}

// untilRefused publishes until there is no room for a job.
func (j *jobs) untilRefused(ctx context.Context) {
	j.t.Helper()
	for before := len(j.refused); len(j.refused) == before; {
		j.retry(ctx, "publishing until that is refused", func(ctx context.Context) error {
			if err := j.publish(ctx); !j.refused[j.last] {
				return err
			}
			return nil
		})
	}
	j.t.Logf("refused with %d MiB in the queue", len(j.owed)*jobSize>>20)
}

// workOff takes jobs and has their acks confirmed, until all that were acknowledged have come.
func (j *jobs) workOff(ctx context.Context) {
	j.t.Helper()
	for len(j.owed) > 0 {
		var m jetstream.Msg
		j.retry(ctx, fmt.Sprintf("taking one of %d jobs", len(j.owed)), func(context.Context) (err error) {
			m, err = j.workers.Next(jetstream.FetchMaxWait(jobWait))
			return err
		})
		n := binary.BigEndian.Uint64(m.Data())
		if j.refused[n] {
			j.t.Errorf("job %d was refused, and stored", n)
		}
		if !bytes.Equal(m.Data(), job(n)) {
			j.t.Errorf("job %d is not as it was sent", n)
		}
		j.retry(ctx, "acking", m.DoubleAck)
		delete(j.owed, n)
	}
}
