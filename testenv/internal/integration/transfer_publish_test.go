package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// pipelinedPublisher publishes without message IDs or retries, and records the sequence of each PubAck.
type pipelinedPublisher struct {
	subject   string
	sent      int
	sequences []uint64
	answered  atomic.Int64
	failed    atomic.Int64
}

func (p *pipelinedPublisher) run(ctx context.Context, js jetstream.JetStream) {
	futures := make(chan jetstream.PubAckFuture, 1000)
	go func() {
		defer close(futures)
		pace := time.NewTicker(2 * time.Millisecond)
		defer pace.Stop()
		for ; ctx.Err() == nil; <-pace.C {
			if f, err := js.PublishAsync(p.subject, []byte("same"), jetstream.WithRetryAttempts(0)); err == nil {
				p.sent++
				futures <- f
			}
		}
	}()
	for f := range futures {
		select {
		case ack := <-f.Ok():
			p.sequences = append(p.sequences, ack.Sequence)
		case <-f.Err(): //nolint:errcheck // a channel; failures are only counted
			p.failed.Add(1)
		}
		p.answered.Add(1)
	}
}

// On an overloaded machine a transfer may fall back to "outcome unknown", so the test continues until three have not.
func TestPublishesPassThroughTransfersOnceAndInOrder(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{})
	queue(t, c.Nodes[0], 3)
	conns := clients(t, c)
	for i := range conns { // a publish that meets an unplanned election may get no reply
		var err error
		conns[i], err = jetstream.New(conns[i].Conn(), jetstream.WithPublishAsyncTimeout(attempt))
		noError(t, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	publishers := make([]*pipelinedPublisher, len(conns))
	for i, js := range conns {
		publishers[i] = &pipelinedPublisher{subject: fmt.Sprint("q.", i)}
		wg.Go(func() { publishers[i].run(ctx, js) })
	}
	// failures waits until each publisher has had a reply to all that it has sent so far.
	failures := func() (n int64) {
		for i, p := range publishers {
			target := p.answered.Load() + int64(conns[i].PublishAsyncPending()) + 20
			poll.For(t, "replies to "+p.subject, func() bool { return p.answered.Load() >= target })
			n += p.failed.Load()
		}
		return n
	}
	for clean, limit := 0, bounded(t); clean < 3; {
		before := failures()
		reply, err := conns[0].Conn().RequestWithContext(limit, "$JS.API.STREAM.LEADER.STEPDOWN.Q", nil)
		if err != nil {
			t.Fatalf("%d transfers without a failed publish: %v", clean, err)
		}
		if strings.Contains(string(reply.Data), `"success":true`) && failures() == before {
			clean++
		}
	}
	cancel()
	wg.Wait()

	s, err := conns[0].Stream(bounded(t), "Q")
	if err != nil {
		t.Fatal(err)
	}
	info, err := s.Info(bounded(t), jetstream.WithSubjectFilter("q.*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range publishers {
		if stored := int(info.State.Subjects[p.subject]); stored < len(p.sequences) || stored > p.sent {
			t.Errorf("%s: %d stored of %d sent and %d acknowledged", p.subject, stored, p.sent, len(p.sequences))
		}
		if !slices.IsSorted(p.sequences) {
			t.Errorf("%s was stored out of order: %v", p.subject, p.sequences)
		}
	}
}
