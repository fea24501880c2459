package hosts

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/internal/ledger"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const (
	queueCount = 90
	// jobBytes and backlogBytes are the sizes of a message that a worker takes, and of one that stays in its queue.
	jobBytes, backlogBytes = 4 << 10, 64 << 10
	queueAckWait           = 10 * time.Second
	// inFlight is how long after a confirmed ack a copy that was sent before it may still arrive.
	inFlight = time.Second
)

// A queue is a work queue with publishers, one worker, and a backlog on a subject that the worker does not read.
type queue struct {
	*ledger.Ledger

	name       string
	publishers int
	every      time.Duration // between two publishes, at first
	backlog    []uint64      // the acknowledged sequence of each message, by its number
}

// A queueLoad is many equal queues and their clients.
type queueLoad struct {
	t       *testing.T
	network *network
	queues  []*queue
	noise   []byte // incompressible

	// Both are set while there are clients.
	stopPublishers, disconnect func()
}

func newQueueLoad(n *network, every time.Duration) *queueLoad {
	t := n.t
	l := &queueLoad{t: t, network: n, noise: make([]byte, 16<<20), stopPublishers: func() {}, disconnect: func() {}}
	_, _ = rand.NewChaCha8([32]byte{}).Read(l.noise)
	t.Cleanup(l.detach)
	conn, js := l.connect(l.network.servers())
	defer conn.Close()
	for i := range queueCount {
		q := &queue{name: fmt.Sprintf("Q%02d", i), publishers: 1, every: every}
		// The default timeout is short, so that a pause measures the cluster and not the client's wait for a lost reply.
		q.Ledger = ledger.New(ledger.Config{
			Subject: q.name + ".job", Every: every, InFlight: inFlight,
			Body: func(number int) []byte { return l.payload(number, jobBytes-8) },
		})
		l.queues = append(l.queues, q)
		s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: q.name, Subjects: []string{q.name + ".*"}, Retention: jetstream.WorkQueuePolicy, Replicas: 3,
			Duplicates: time.Hour, AllowDirect: true,
		})
		must(t, err)
		_, err = s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{
			Durable: consumer, FilterSubject: q.name + ".job", AckWait: queueAckWait,
		})
		must(t, err)
	}
	return l
}

func (l *queueLoad) connect(servers string) (*nats.Conn, jetstream.JetStream) {
	conn, err := nats.Connect(servers, nats.Token(clientToken))
	must(l.t, err)
	js, err := jetstream.New(conn)
	must(l.t, err)
	return conn, js
}

// payload returns incompressible bytes that begin with a number.
func (l *queueLoad) payload(number, size int) []byte {
	from := number * size % (len(l.noise) - size)
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, size), uint64(number)), l.noise[from:from+size-8]...)
}

// attach replaces the clients with new ones that are spread over the nodes. A queue's publisher and worker use different nodes.
func (l *queueLoad) attach(nodes ...*node) {
	l.detach()
	var conns []*nats.Conn
	var contexts []jetstream.JetStream
	for _, n := range nodes {
		conn, js := l.connect(n.addr.String())
		conns, contexts = append(conns, conn), append(contexts, js)
	}
	var publishers sync.WaitGroup
	ctx, cancel := context.WithCancel(l.t.Context())
	l.stopPublishers = func() {
		cancel()
		publishers.Wait()
	}
	l.disconnect = func() {
		for _, conn := range conns {
			conn.Close()
		}
	}
	for i, q := range l.queues {
		source, err := contexts[(i+1)%len(nodes)].Consumer(ctx, q.name, consumer)
		must(l.t, err)
		_, err = source.Consume(q.Work)
		must(l.t, err)
		for range q.publishers {
			publishers.Go(func() {
				<-time.After(rand.N(q.every)) // they do not publish in step
				stop := q.Start(ctx, ledger.Through(contexts[i%len(nodes)]))
				<-ctx.Done()
				_ = stop() // without a deadline, there is no error
			})
		}
	}
}

func (l *queueLoad) detach() {
	l.stopPublishers()
	l.disconnect()
}

// completed returns how many of the jobs that were published since a time are confirmed.
func (q *queue) completed(since time.Time) int {
	return len(slices.DeleteFunc(q.Records(since), func(r ledger.Record) bool { return r.Confirmed.IsZero() }))
}

// longestPause returns the longest time in a period in which the queue completed no job, and when that began.
func (q *queue) longestPause(from, to time.Time) (longest time.Duration, began time.Time) {
	return ledger.LongestPause(q.Records(from), from, to, func(r *ledger.Record) time.Time { return r.Confirmed })
}

// awaitService waits until every queue has completed a new job. It returns the longest pause of a queue since a time,
// and a description of that pause.
func (l *queueLoad) awaitService(since time.Time) (longest time.Duration, description string) {
	l.t.Helper()
	now := time.Now()
	poll.Within(l.t, 2*stall, "every queue to serve", func() error {
		var errs []error
		for _, q := range l.queues {
			if q.completed(now) == 0 {
				errs = append(errs, fmt.Errorf("%s is idle; its last publish error: %w", q.name, q.LastError()))
			}
		}
		return errors.Join(errs...)
	})
	for _, q := range l.queues {
		if pause, began := q.longestPause(since, now); pause > longest {
			longest = pause
			description = fmt.Sprintf("%s paused for %.2f s from %s; its last publish error: %v",
				q.name, pause.Seconds(), began.Format(timeFormat), q.LastError())
		}
	}
	return longest, description
}

// errFull is the rejection of a publish for lack of disk space.
var errFull = &jetstream.APIError{ErrorCode: 10023}

// fill adds the same backlog to every queue, at most at the given bytes per second, until they hold a total or the
// cluster rejects a message as full. It returns the bytes that they hold.
func (l *queueLoad) fill(total, rate int) (stored int) {
	l.t.Helper()
	conn, js := l.connect(l.network.servers())
	defer conn.Close()
	pace := time.NewTicker(time.Second * queueCount * backlogBytes / time.Duration(rate))
	defer pace.Stop()
	for full := false; !full && stored < total; <-pace.C {
		errs := make([]error, len(l.queues))
		var round sync.WaitGroup
		for i, q := range l.queues {
			round.Go(func() { errs[i] = l.addToBacklog(js, q) })
		}
		round.Wait()
		stored = 0
		for i, err := range errs {
			stored += len(l.queues[i].backlog) * backlogBytes
			if errors.Is(err, errFull) {
				full = true
			} else {
				must(l.t, err)
			}
		}
	}
	return stored
}

func (l *queueLoad) addToBacklog(js jetstream.JetStream, q *queue) error {
	ctx, cancel := context.WithTimeout(l.t.Context(), stall)
	defer cancel()
	number := len(q.backlog)
	var full error
	err := harness.Until(ctx, slowPoll, func() error {
		try, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		ack, err := js.Publish(try, q.name+".backlog", l.payload(number, backlogBytes), jetstream.WithMsgID(fmt.Sprint(number)))
		switch {
		case err == nil:
			q.backlog = append(q.backlog, ack.Sequence)
		case errors.Is(err, errFull):
			full = err
		default:
			return fmt.Errorf("publishing to %s: %w", q.name, err)
		}
		return nil
	})
	return errors.Join(err, full)
}

func (l *queueLoad) finish() {
	l.t.Helper()
	l.finishJobs()
	l.checkBacklog()
}

// finishJobs stops the publishers, and fails unless every acknowledged job was stored once and delivered, and none
// was delivered again after its ack was confirmed.
func (l *queueLoad) finishJobs() {
	l.t.Helper()
	l.stopPublishers()
	conn, js := l.connect(l.network.servers())
	defer conn.Close()
	var jobs, redelivered int
	for _, q := range l.queues {
		poll.Within(l.t, queueAckWait+stall, q.name+" to be worked off", func() error {
			c, err := js.Consumer(l.t.Context(), q.name, consumer)
			if err == nil && c.CachedInfo().NumPending+uint64(c.CachedInfo().NumAckPending) > 0 {
				err = fmt.Errorf("%d jobs wait and %d run", c.CachedInfo().NumPending, c.CachedInfo().NumAckPending)
			}
			return err
		})
		result := q.CheckDeliveries()
		if err := result.Err(); err != nil {
			l.t.Errorf("%s: %v", q.name, err)
		}
		jobs, redelivered = jobs+result.Acked, redelivered+result.Redelivered
	}
	l.disconnect()
	l.t.Logf("checked %d acknowledged jobs (%d redeliveries)", jobs, redelivered)
}

// checkBacklog compares every message of the backlog with what was acknowledged.
func (l *queueLoad) checkBacklog() {
	l.t.Helper()
	conn, js := l.connect(l.network.servers())
	defer conn.Close()
	messages := 0
	for _, q := range l.queues {
		if err := l.readBacklog(js, q); err != nil {
			l.t.Errorf("the backlog of %s: %v", q.name, err)
		}
		messages += len(q.backlog)
	}
	l.t.Logf("checked %d messages of backlog", messages)
}

func (l *queueLoad) readBacklog(js jetstream.JetStream, q *queue) error {
	if len(q.backlog) == 0 {
		return nil
	}
	s, err := js.Stream(l.t.Context(), q.name)
	if err != nil {
		return err
	}
	for number, sequence := range q.backlog {
		m, err := s.GetMsg(l.t.Context(), sequence)
		if err != nil {
			return fmt.Errorf("message %d: %w", sequence, err)
		}
		if !slices.Equal(m.Data, l.payload(number, backlogBytes)) {
			return fmt.Errorf("message %d has changed", sequence)
		}
	}
	return nil
}
