package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

// A timingRow is one row of the timing table.
type timingRow struct {
	title   string
	measure func(*jobsRun, context.Context, *queue) (string, error)
}

func timingRows() []timingRow {
	return []timingRow{
		{"lateness of delayed jobs", (*jobsRun).delayedJobs},
		{"deliveries in 10 s at `100/1s`", (*jobsRun).rateLimit},
		{"wait of a small tenant beside a large one", (*jobsRun).smallTenant},
		{"lease after `+WPI 20s` and a leader kill", (*jobsRun).extendedLease},
	}
}

func (r *jobsRun) timing(ctx context.Context) (*table, error) {
	results := &table{head: []string{"Timing", "Result"}}
	return results, r.with(ctx, func(q *queue) error {
		for _, row := range timingRows() {
			ctx, cancel := context.WithTimeout(ctx, 3*operationTimeout)
			result, err := row.measure(r, ctx, q)
			if cancel(); err != nil {
				return fmt.Errorf("%s: %w", row.title, err)
			}
			r.say("%s: %s", row.title, result)
			results.add(row.title, result)
		}
		return nil
	})
}

func (r *jobsRun) scaled(d time.Duration) time.Duration { return time.Duration(float64(d) * r.c.Scale) }

// durations collects samples from several workers.
type durations struct {
	mu      sync.Mutex
	samples []time.Duration
}

func (d *durations) add(sample time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.samples = append(d.samples, sample)
}

func (d *durations) sorted() []time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(slices.Values(d.samples))
}

func percentiles(sorted []time.Duration) string {
	n := len(sorted)
	return fmt.Sprintf("%d jobs: median %s ms, 99%% %s ms, longest %s ms",
		n, millis(sorted[n/2]), millis(sorted[n*99/100]), millis(sorted[n-1]))
}

// cancel deletes every step-th job from first to last.
func (q *queue) cancel(ctx context.Context, first, last, step int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(256)
	for seq := first; seq <= last && ctx.Err() == nil; seq += step {
		g.Go(func() error { return q.stream.DeleteMsg(ctx, uint64(seq)) })
	}
	return g.Wait()
}

// delayedJobs delays 10,000 jobs by 5 to 15 s and cancels a tenth. Lateness includes the time to publish.
func (r *jobsRun) delayedJobs(ctx context.Context, q *queue) (string, error) {
	if err := q.create(ctx, jobQueueMetadata(), jetstream.ConsumerConfig{}); err != nil {
		return "", err
	}
	var late durations
	stop := q.work(ctx, jobWorkers, func(m jetstream.Msg) { late.add(lateness(m)) })
	defer stop()
	n := 10 * max(int(1000*r.c.Scale), 1)
	if err := errors.Join(q.publish(ctx, n, func(i int) *nats.Msg {
		d := 5*time.Second + rand.N(r.scaled(10*time.Second))
		return newJob(i, time.Now().Add(d), "Holdfast-Delay", d.String())
	}), q.cancel(ctx, 10, n, 10), q.awaitStored(ctx, 0)); err != nil {
		return "", err
	}
	switch all := late.sorted(); {
	case len(all) != n-n/10:
		return "", fmt.Errorf("%d jobs arrived, want %d", len(all), n-n/10)
	case all[0] < 0:
		return "", fmt.Errorf("a job arrived %v early", -all[0])
	default:
		return percentiles(all), nil
	}
}

func (r *jobsRun) rateLimit(ctx context.Context, q *queue) (string, error) {
	consumer := jetstream.ConsumerConfig{Metadata: map[string]string{"holdfast.rate": "100/1s"}}
	if err := q.create(ctx, jobQueueMetadata(), consumer); err != nil {
		return "", err
	}
	window := r.scaled(10 * time.Second)
	if err := q.publish(ctx, 200+int(200*window.Seconds()), plainJob); err != nil {
		return "", err
	}
	var arrivals durations
	began := time.Now()
	stop := q.work(ctx, jobWorkers, func(jetstream.Msg) { arrivals.add(time.Since(began)) })
	err := delay(ctx, window)
	stop()
	n, _ := slices.BinarySearch(arrivals.sorted(), window)
	return fmt.Sprintf("%d in %v", n, window), err
}

// smallTenant lets a backlog of 1 s jobs fall due at once on ten workers, while another tenant sends 50 jobs of 10 ms
// per second.
func (r *jobsRun) smallTenant(ctx context.Context, q *queue) (string, error) {
	if err := q.create(ctx, jobQueueMetadata(), jetstream.ConsumerConfig{}); err != nil {
		return "", err
	}
	const publishTime = 50 * time.Microsecond // an upper estimate for one job
	due := time.Now().Add(2*time.Second + time.Duration(r.c.Backlog)*publishTime)
	at := due.Format(time.RFC3339Nano)
	if err := q.publish(ctx, r.c.Backlog, func(i int) *nats.Msg {
		return newJob(i, due, "Holdfast-Tenant", "large", "Holdfast-Deliver-At", at)
	}); err != nil {
		return "", err
	}
	var waits durations
	stop := q.work(ctx, 10, func(m jetstream.Msg) {
		takes := time.Second
		if m.Headers().Get("Holdfast-Tenant") == "small" {
			waits.add(lateness(m))
			takes = 10 * time.Millisecond
		}
		_ = delay(ctx, takes) // the worker checks ctx
	})
	defer stop()
	const every = 20 * time.Millisecond
	n, err := int((time.Second+r.scaled(10*time.Second))/every), delay(ctx, time.Until(due)-time.Second)
	began := time.Now()
	for i := 0; i < n && err == nil; i++ {
		_, err = q.publisher.PublishMsgAsync(newJob(i, time.Now(), "Holdfast-Tenant", "small"))
		err = errors.Join(err, delay(ctx, time.Until(began.Add(time.Duration(i+1)*every))))
	}
	for err == nil && len(waits.sorted()) < n {
		err = delay(ctx, every)
	}
	if err != nil {
		return "", err
	}
	return percentiles(waits.sorted()), nil
}

// extendedLease measures the time from an extension until the redelivery, which is not delayed by a backoff.
func (r *jobsRun) extendedLease(ctx context.Context, q *queue) (string, error) {
	if err := q.create(ctx, jobQueueMetadata(), jetstream.ConsumerConfig{
		AckWait: 2 * time.Second, Metadata: map[string]string{"holdfast.retry_base": "0s"},
	}); err != nil {
		return "", err
	}
	leader, err := q.leader(ctx, time.Time{})
	if err := errors.Join(err, q.publish(ctx, 1, plainJob)); err != nil {
		return "", err
	}
	m, err := q.consumer.Next()
	if err != nil {
		return "", err
	}
	by, began := max(r.scaled(20*time.Second), 5*time.Second), time.Now()
	reply, err := q.workers.Conn().RequestWithContext(ctx, m.Reply(), []byte("+WPI "+by.String()))
	if err != nil {
		return "", err
	}
	if len(reply.Data) > 0 {
		return "", fmt.Errorf("the extension was rejected: %s", reply.Data)
	}
	if err := leader.kill(); err != nil {
		return "", err
	}
	if err := q.fetchOne(ctx); err != nil {
		return "", err
	}
	held := time.Since(began)
	if held < by {
		return "", fmt.Errorf("a lease of %v ended after %v", by, held)
	}
	return number(held.Seconds()) + " s", nil
}

// fetchOne pulls until a job arrives, and acks it.
func (q *queue) fetchOne(ctx context.Context) error {
	for {
		m, err := q.consumer.Next(jetstream.FetchMaxWait(time.Second))
		if err == nil {
			return m.DoubleAck(ctx)
		}
		if stopped := delay(ctx, 10*time.Millisecond); stopped != nil {
			return errors.Join(err, stopped)
		}
	}
}
