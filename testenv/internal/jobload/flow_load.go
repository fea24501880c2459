package jobload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	flowQueue   = "FLOWLOAD"
	flowDead    = "FLOWLOAD_DEAD"
	flowRecords = "FLOWLOAD_HISTORY"
	flowSubject = "flowload.run"

	flowWorkers = 12
	// flowShare is how many jobs of the other queue are published for each job of a workflow.
	flowShare = 4
	// flowJobSize is large enough that a record in the log links to its job's payload instead of repeating it.
	flowJobSize = 512
)

func flowPayload(id string) []byte { return fmt.Appendf(nil, "%-*s", flowJobSize, id) }

// startWorkflows creates the queue of the workflows, and starts their publishers and workers.
func (l *Load) startWorkflows(setup, publishCtx, workCtx context.Context, clients []*client, cfg Config) error {
	l.flows = &flowHistory{}
	every := time.Duration(flowShare*len(clients)) * time.Second / time.Duration(cfg.Rate)
	for i, other := range clients {
		c := &client{js: other.js}
		if err := retry(setup, c.createFlowQueue); err != nil {
			return fmt.Errorf("creating the queue of the workflows: %w", err)
		}
		random := func(n int) *rand.Rand { return rand.New(rand.NewPCG(cfg.Seed, uint64((i+1)<<16|n))) }
		l.publishers.Go(func() { l.publishFlows(publishCtx, c, i, random(0), every) })
		for n := range max(flowWorkers/len(clients), 1) {
			l.workers.Go(func() { l.work(workCtx, c, random(1+n), l.handleFlow) })
		}
	}
	return nil
}

func (c *client) createFlowQueue(ctx context.Context) (err error) {
	c.queue, err = c.js.CreateStream(ctx, jetstream.StreamConfig{
		Name: flowQueue, Subjects: []string{flowSubject},
		Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew,
		Metadata: map[string]string{
			"holdfast.jobs": "true", "holdfast.dead_letter": flowDead, "holdfast.history": flowRecords,
		},
	})
	if err != nil {
		return err
	}
	for name, key := range map[string]string{flowDead: "holdfast.dead_letter_for", flowRecords: "holdfast.history_for"} {
		cfg := jetstream.StreamConfig{Name: name, Metadata: map[string]string{key: flowQueue}}
		_, err = c.js.CreateStream(ctx, cfg)
		if err != nil {
			return err
		}
	}
	c.consumer, err = c.queue.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: consumerName, AckWait: ackWait, MaxDeliver: -1,
		Metadata: map[string]string{"holdfast.retry_base": retryBase.String(), "holdfast.retry_max": "1s"},
	})
	return err
}

// newWorkflow returns the jobs of two to five batches, in the order of their publishes. Each job waits for the batch
// before its own, and maybe for earlier ones. The last batch has one member, the callback.
func newWorkflow(name string, rng *rand.Rand) (jobs []*flowJob, messages []*nats.Msg) {
	batches := make([][]*flowJob, 2+rng.IntN(4))
	batchName := func(b int) string { return fmt.Sprintf("%s.%d", name, b) }
	for b := range batches {
		size := 1
		if b < len(batches)-1 {
			size += rng.IntN(8)
		}
		for n := range size {
			j := &flowJob{id: fmt.Sprintf("%s.%d", batchName(b), n), doomed: rng.IntN(50) == 0}
			m := nats.NewMsg(flowSubject)
			m.Data = flowPayload(j.id)
			m.Header.Set("Holdfast-Id", j.id)
			m.Header.Set("Holdfast-Batch", batchName(b))
			var after []string
			for earlier := range b {
				if earlier == b-1 || rng.IntN(3) == 0 {
					j.needs, after = append(j.needs, batches[earlier]...), append(after, batchName(earlier))
				}
			}
			if b > 0 {
				m.Header.Set("Holdfast-After", strings.Join(after, ","))
			}
			j.tolerant = b > 0 && rng.IntN(3) == 0
			if j.tolerant {
				m.Header.Set("Holdfast-On-Failure", "run")
			}
			if rng.IntN(8) == 0 { // so that most waiters find their batch unfinished
				m.Header.Set("Holdfast-Delay", time.Duration(rng.Int64N(int64(time.Second))).String())
			}
			batches[b], jobs, messages = append(batches[b], j), append(jobs, j), append(messages, m)
		}
	}
	return jobs, messages
}

func (l *Load) publishFlows(ctx context.Context, c *client, publisher int, rng *rand.Rand, every time.Duration) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for n := 0; ; n++ {
		jobs, messages := newWorkflow(fmt.Sprintf("w%d-%d", publisher, n), rng)
		for i, j := range jobs {
			if !l.publishFlowJob(ctx, c, j, messages[i]) {
				return
			}
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
		}
	}
}

// publishFlowJob repeats a publish until it has a result, and reports whether the job is stored.
func (l *Load) publishFlowJob(ctx context.Context, c *client, j *flowJob, m *nats.Msg) bool {
	l.record(func(time.Duration) { l.flows.jobs, l.doomed[j.id] = append(l.flows.jobs, j), j.doomed })
	err := retry(ctx, func(ctx context.Context) error {
		ack, err := c.js.PublishMsg(ctx, m)
		if e, ok := errors.AsType[*jetstream.APIError](err); ok && e.ErrorCode == jetstream.JSErrCodeBadRequest {
			j.rejected = e.Description
			return nil
		}
		if err == nil {
			j.seq = ack.Sequence
		}
		return err
	})
	return err == nil && j.rejected == ""
}

func (l *Load) handleFlow(ctx context.Context, c *client, m jetstream.Msg, d *delivery, rng *rand.Rand) {
	var doomed bool
	l.record(func(now time.Duration) {
		d.arrived, doomed, l.flows.deliveries = now, l.doomed[d.id], append(l.flows.deliveries, d)
	})
	reply := replyAck
	switch n := rng.IntN(1000); {
	case n < 2:
		return // the lease expires
	case n < 52:
		reply = replyNak
	case doomed:
		reply = replyTerm
	}
	pause(ctx, workTime(rng))
	if l.reply(ctx, c, m, d, reply); reply == replyAck && rng.IntN(4) == 0 {
		_ = m.Ack() // a repeated ack must not count for its batch again
	}
}

// flowsDrained returns an error unless every job of the workflows has ended.
func flowsDrained(ctx context.Context, js jetstream.JetStream) error {
	queue, err := js.Stream(ctx, flowQueue)
	if err == nil && queue.CachedInfo().State.Msgs > 0 {
		state := queue.CachedInfo().State
		err = fmt.Errorf("%d jobs of workflows have not ended, from sequence %d", state.Msgs, state.FirstSeq)
	}
	return err
}

// readRecords reads a history stream.
func readRecords(ctx context.Context, js jetstream.JetStream, name string) (all []flowRecord, err error) {
	var stream jetstream.Stream
	err = retry(ctx, func(ctx context.Context) (err error) {
		stream, err = js.Stream(ctx, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	reader, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return nil, err
	}
	messages, err := reader.Messages()
	if err != nil {
		return nil, err
	}
	defer messages.Stop()
	all = make([]flowRecord, stream.CachedInfo().State.Msgs)
	for i := range all {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(m.Data(), &all[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}
