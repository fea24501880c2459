package chaos

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	pushDurable = "pushed"
	// pushAckWait is when a delivery that was lost with a node is sent again.
	pushAckWait = 5 * time.Second
	// catchUpFor bounds the wait for a subscriber at the end. A client recreates an ordered consumer after 10 s of silence.
	catchUpFor = time.Minute
)

// A delivery is one message as a push subscriber received it.
type delivery struct {
	id  string
	seq uint64
}

// A pushReader is a subscriber of a push consumer on the stream that keeps everything.
type pushReader struct {
	name    string
	ordered bool
	nc      *nats.Conn

	mu  sync.Mutex
	got []delivery
}

// pushResult is the result of checking one subscriber.
type pushResult struct {
	summary  string
	problems []string
}

func createPushConsumer(ctx context.Context, js jetstream.JetStream) error {
	_, err := js.CreatePushConsumer(ctx, streamAll, jetstream.ConsumerConfig{
		Durable: pushDurable, DeliverSubject: "deliver.all", AckPolicy: jetstream.AckExplicitPolicy, AckWait: pushAckWait,
		FlowControl: true, IdleHeartbeat: time.Second,
	})
	return err
}

// startPush subscribes until the load is judged or ctx ends. It uses nats.go's older API, which has the ordered push
// consumer that Key-Value watchers rely on.
func (l *Load) startPush(ctx context.Context) error {
	l.pushed = []*pushReader{{name: "durable push consumer"}, {name: "ordered push consumer", ordered: true}}
	for _, r := range l.pushed {
		var err error
		r.nc, _, err = l.connect(r.name)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, r.nc.Close)
		js, err := r.nc.JetStream()
		if err != nil {
			return err
		}
		opts := []nats.SubOpt{nats.Bind(streamAll, pushDurable)} // acks when the handler returns
		if r.ordered {
			opts = []nats.SubOpt{nats.BindStream(streamAll), nats.OrderedConsumer()}
		}
		if _, err := js.Subscribe("", r.receive, opts...); err != nil {
			return fmt.Errorf("subscribing to the %s: %w", r.name, err)
		}
	}
	return nil
}

func (r *pushReader) receive(m *nats.Msg) {
	d := delivery{id: string(m.Data)}
	if meta, err := m.Metadata(); err == nil {
		d.seq = meta.Sequence.Stream
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.got = append(r.got, d)
}

// finish waits until the subscriber has caught up, disconnects it and checks it. stored holds sequences by id.
func (r *pushReader) finish(ctx context.Context, stored map[string]uint64) pushResult {
	defer r.nc.Close()
	ctx, cancel := context.WithTimeout(ctx, catchUpFor)
	defer cancel()
	_ = process.Until(ctx, func() error { // check reports what is still missing
		if n, _ := r.missing(stored); n > 0 {
			return fmt.Errorf("%d messages are missing", n)
		}
		return nil
	})
	return r.check(stored)
}

// missing returns how many stored messages were not received, and the lowest of their sequences.
func (r *pushReader) missing(stored map[string]uint64) (n int, first uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	seen := make(map[string]bool, len(r.got))
	for _, d := range r.got {
		seen[d.id] = true
	}
	for id, seq := range stored {
		if seen[id] {
			continue
		}
		n++
		if n == 1 || seq < first {
			first = seq
		}
	}
	return n, first
}

// check compares the deliveries with the stream. It reports the first violation of each kind.
func (r *pushReader) check(stored map[string]uint64) pushResult {
	var res pushResult
	lost, first := r.missing(stored)
	if lost > 0 {
		res.problems = append(res.problems, fmt.Sprintf("%s: %d messages never delivered, first %d", r.name, lost, first))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var unstored, disordered int
	for i, d := range r.got {
		if seq, ok := stored[d.id]; !ok || seq != d.seq {
			unstored++
			if unstored == 1 {
				res.problems = append(res.problems, fmt.Sprintf("%s: %s is not stored as %d", r.name, d.id, d.seq))
			}
		}
		if r.ordered && i > 0 && d.seq <= r.got[i-1].seq {
			disordered++
			if disordered == 1 {
				res.problems = append(res.problems, fmt.Sprintf("%s: %d came after %d", r.name, d.seq, r.got[i-1].seq))
			}
		}
	}
	res.summary = fmt.Sprintf("%s: %d deliveries of %d messages, lost %d, not stored %d, out of order %d",
		r.name, len(r.got), len(stored), lost, unstored, disordered)
	return res
}
