package clocks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

const (
	// earliness is how early a change of leader may make a job in a cluster with --copies.
	earliness = 200 * time.Millisecond
	// delay is the wait of the jobs that a load enqueues, and lifetime the TTL of those that must stay.
	delay    = 3 * time.Second
	lifetime = "40m"
)

// A queue is a job queue with a worker, which checks that no job comes before the true time in its payload.
type queue struct {
	t      *testing.T
	js     jetstream.JetStream
	name   string
	stream jetstream.Stream

	mu      sync.Mutex
	pending map[string]bool // the payloads of the jobs that are enqueued and have not run
	ran     int
	failed  []error // of the attempts to enqueue
}

func newQueue(t *testing.T, js jetstream.JetStream, name string) *queue {
	t.Helper()
	q := &queue{t: t, js: js, name: name, pending: make(map[string]bool)}
	testcluster.Retry(t, func(ctx context.Context) (err error) {
		q.stream, err = js.CreateStream(ctx, jetstream.StreamConfig{
			Name: name, Subjects: []string{name + ".>"}, Retention: jetstream.WorkQueuePolicy, AllowMsgTTL: true,
			AllowMsgSchedules: true, MaxAge: 50 * time.Minute, Metadata: map[string]string{jsapi.MetaJobs: "true"},
		})
		return err
	})
	return q
}

// ahead returns how far the timestamps of the queue's group are ahead of the true time.
func (q *queue) ahead() (by time.Duration) {
	testcluster.Retry(q.t, func(ctx context.Context) error {
		info, err := q.stream.Info(ctx)
		if err == nil {
			by = time.Until(info.TimeStamp)
		}
		return err
	})
	return by
}

// work starts the worker.
func (q *queue) work() {
	var consumer jetstream.Consumer
	testcluster.Retry(q.t, func(ctx context.Context) (err error) {
		consumer, err = q.stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "W", AckWait: 5 * time.Second})
		return err
	})
	running, err := consumer.Consume(func(m jetstream.Msg) {
		due, _ := strconv.ParseInt(string(m.Data()), 10, 64)
		if early := time.Until(time.Unix(0, due)); early > earliness {
			q.t.Errorf("%s: a job ran %v early: %v", q.name, early, m.Headers())
		}
		q.mu.Lock()
		delete(q.pending, string(m.Data()))
		q.ran++
		q.mu.Unlock()
		_ = m.Ack() // otherwise it runs again
	}, jetstream.PullExpiry(2*time.Second))
	must(q.t, err)
	q.t.Cleanup(running.Stop)
}

// publish stores a message once, however many attempts that takes.
func (q *queue) publish(subject, payload string, header nats.Header) {
	m := &nats.Msg{Subject: q.name + "." + subject, Data: []byte(payload), Header: header}
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		_, err := q.js.PublishMsg(ctx, m, jetstream.WithMsgID(subject+payload))
		cancel()
		if err == nil {
			return
		}
		q.mu.Lock()
		q.failed = append(q.failed, err)
		q.mu.Unlock()
		<-time.After(100 * time.Millisecond)
	}
	q.t.Errorf("%s: could not enqueue: %v", q.name, q.errors())
}

func (q *queue) errors() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return errors.Join(q.failed...)
}

// expect returns the payload of a job that must run, but not before due.
func (q *queue) expect(due time.Time) string {
	q.mu.Lock()
	defer q.mu.Unlock()
	payload := strconv.FormatInt(due.UnixNano(), 10)
	q.pending[payload] = true
	return payload
}

func (q *queue) enqueueAt(due time.Time) {
	q.publish("job", q.expect(due), nats.Header{jsapi.HdrJobDeliverAt: {due.Format(time.RFC3339Nano)}})
}

func (q *queue) enqueueAfter(wait time.Duration) {
	q.publish("job", q.expect(time.Now().Add(wait)), nats.Header{jsapi.HdrJobDelay: {wait.String()}})
}

// scheduleAt adds a daily cron schedule whose next firing is due.
func (q *queue) scheduleAt(due time.Time) {
	due = due.Truncate(time.Second).UTC()
	q.publish("cron", q.expect(due), nats.Header{
		jsapi.HdrSchedule:       {fmt.Sprintf("%d %d %d * * *", due.Second(), due.Minute(), due.Hour())},
		jsapi.HdrScheduleTarget: {q.name + ".job"},
	})
}

// keep stores a job that waits for longer than the test, and must not expire.
func (q *queue) keep() {
	q.publish("kept", strconv.FormatInt(time.Now().Add(year).UnixNano(), 10),
		nats.Header{jsapi.HdrJobDelay: {"forever"}, jsapi.HdrTTL: {lifetime}})
}

// load enqueues delayed jobs and jobs with set times until stop is called.
func (q *queue) load() (stop func()) {
	ctx, cancel := context.WithCancel(q.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
			q.enqueueAfter(delay)              //nolint:contextcheck // an enqueue that has begun must end, because its job is expected
			q.enqueueAt(time.Now().Add(delay)) //nolint:contextcheck // likewise
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	q.t.Cleanup(stop)
	return stop
}

// drain waits until every expected job has run, and only the kept job and a number of schedules are left.
func (q *queue) drain(schedules uint64) {
	q.t.Helper()
	poll.Within(q.t, patience, q.name+" to drain", func(ctx context.Context) error {
		info, err := q.stream.Info(ctx)
		if err != nil {
			return err
		}
		q.mu.Lock()
		pending := maps.Clone(q.pending)
		q.mu.Unlock()
		if len(pending) > 0 || info.State.Msgs != 1+schedules {
			return fmt.Errorf("%d messages are stored, and these have not run: %v", info.State.Msgs, pending)
		}
		_, err = q.stream.GetLastMsgForSubject(ctx, q.name+".kept")
		return err
	})
}
