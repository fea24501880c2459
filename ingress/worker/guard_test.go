package worker_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// A cable is a connection that delays what is written while it is unplugged.
type cable struct {
	net.Conn

	mu        sync.Mutex
	unplugged bool
	held      []byte
}

func (c *cable) Dial(network, address string) (_ net.Conn, err error) {
	c.Conn, err = net.Dial(network, address)
	return c, err
}

func (c *cable) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = append(c.held, p...)
	if c.unplugged {
		return len(p), nil
	}
	_, err := c.Conn.Write(c.held)
	c.held = nil
	return len(p), err
}

func (c *cable) unplug(unplugged bool) {
	c.mu.Lock()
	c.unplugged = unplugged
	c.mu.Unlock()
	_, _ = c.Write(nil) // delivers what was held
}

// cutOff starts a worker that loses its network during its first job. It returns that job's context.
func cutOff(q *queue, cfg worker.Config) (context.Context, *cable) {
	c := new(cable)
	nc := must(nats.Connect(q.nc.ConnectedUrl(), nats.SetCustomDialer(c), nats.Timeout(patience)))
	ctx, stop := context.WithCancel(q.t.Context())
	running, done := make(chan context.Context, 1), make(chan struct{})
	cfg.Queue, cfg.Grace = "Q", -1
	go func() {
		defer close(done)
		_ = worker.RunOne(ctx, nc, cfg, func(ctx context.Context, _ *worker.Job) ([]byte, error) {
			c.unplug(true)
			running <- ctx
			<-ctx.Done()
			return nil, ctx.Err()
		})
	}()
	q.t.Cleanup(func() { stop(); nc.Close(); <-done })
	return receive(q.t, running), c
}

func TestAWorkerThatIsCutOffStopsItsJobUnlessItOutlastsOutages(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{AckWait: time.Second})
	q.publish("job", "Holdfast-Key", "k")
	replies := q.watchReplies()
	outlasting, first := cutOff(q, worker.Config{OutlastOutages: true})
	stopping, second := cutOff(q, worker.Config{}) // gets the retry
	receive(t, stopping.Done())
	if err := context.Cause(stopping); !errors.Is(err, worker.ErrLeaseLost) || outlasting.Err() != nil {
		t.Fatalf("the handlers were stopped with %v and %v", err, context.Cause(outlasting))
	}
	second.unplug(false)
	awaitReply(t, replies, "+SNOOZE 0s") // if the cluster had been down, this would save the attempt
	first.unplug(false)
	receive(t, outlasting.Done())
	if err := context.Cause(outlasting); !errors.Is(err, worker.ErrLeaseLost) {
		t.Fatalf("after the reconnect, the handler was stopped with %v", err)
	}
}
