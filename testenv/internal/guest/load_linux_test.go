package guest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/ledger"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const (
	queueName      = "CUT"
	publishers     = 16
	jobsPerRound   = 300
	requestTimeout = 30 * time.Second
)

// A queue is a job queue in the guest. Its clients and its ledger are on the host, and survive a cut.
type queue struct {
	*ledger.Ledger

	t    *testing.T
	urls []string
}

func declareQueue(m *machine, nodes ...node) *queue {
	q := &queue{t: m.t, Ledger: ledger.New(ledger.Config{Subject: "cut.job", Body: jobBody, Timeout: requestTimeout})}
	for _, n := range nodes {
		q.urls = append(q.urls, m.forwards[n.clientAddress()])
	}
	js := q.connect()
	defer js.Conn().Close()
	q.retry("declaring the queue", func(ctx context.Context) error {
		if _, err := js.Conn().RequestWithContext(ctx, "$JS.API.JOB.DECLARE."+queueName, []byte("{}")); err != nil {
			return err
		}
		stream, err := js.Stream(ctx, queueName)
		if err != nil {
			return err
		}
		config := stream.CachedInfo().Config
		config.Duplicates = 2 * time.Hour // an interrupted publish is repeated after the next boot
		_, err = js.UpdateStream(ctx, config)
		return err
	})
	return q
}

// jobBody makes every 16th job large.
func jobBody(number int) []byte {
	body := make([]byte, 100)
	if number%16 == 0 {
		body = make([]byte, 32<<10)
	}
	_, _ = rand.NewChaCha8([32]byte{byte(number), byte(number >> 8)}).Read(body)
	return body
}

func (q *queue) retry(what string, attempt func(context.Context) error) {
	q.t.Helper()
	poll.Within(q.t, patience, what, func() error {
		ctx, cancel := context.WithTimeout(q.t.Context(), requestTimeout)
		defer cancel()
		return attempt(ctx)
	})
}

// connect ignores the addresses that the nodes announce, because on the host they could be those of other machines.
func (q *queue) connect() jetstream.JetStream {
	conn, err := nats.Connect(strings.Join(q.urls, ","), nats.Token(clientToken),
		nats.IgnoreDiscoveredServers(), nats.Timeout(patience), nats.MaxReconnects(-1))
	must(q.t, err)
	q.t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	must(q.t, err)
	return js
}

// startWorker runs jobs until the connection is closed.
func (q *queue) startWorker(js jetstream.JetStream, options ...jetstream.PullConsumeOpt) {
	q.retry("starting a worker", func(ctx context.Context) error {
		consumer, err := js.Consumer(ctx, queueName, "workers")
		if err == nil {
			_, err = consumer.Consume(q.Work, options...)
		}
		return err
	})
}

// startLoad starts the publishers, and a worker that runs only some jobs. The newest jobs are therefore only on the disk.
func (q *queue) startLoad() (stop func()) {
	js := q.connect()
	q.startWorker(js, jetstream.PullMaxMessages(8), jetstream.StopAfter(jobsPerRound/2))
	ctx, cancel := context.WithCancel(q.t.Context())
	var stops []func() error
	for range publishers {
		stops = append(stops, q.Start(ctx, ledger.Through(js)))
	}
	return func() {
		cancel()
		js.Conn().Close()
		for _, stop := range stops {
			must(q.t, stop())
		}
	}
}

func (q *queue) awaitConfirmed(count int) {
	q.t.Helper()
	poll.Within(q.t, patience, "confirmed jobs", func() error {
		if q.Acked() < count {
			return fmt.Errorf("%d of %d: %w", q.Acked(), count, q.LastError())
		}
		return nil
	})
}

// drain runs the remaining jobs, and compares all that have run with those that were confirmed.
func (q *queue) drain() *ledger.Result {
	js := q.connect()
	defer js.Conn().Close()
	q.startWorker(js)
	q.retry("an empty queue", func(ctx context.Context) error {
		<-time.After(time.Second)
		stream, err := js.Stream(ctx, queueName)
		if err == nil && stream.CachedInfo().State.Msgs > 0 {
			return fmt.Errorf("%d jobs are left", stream.CachedInfo().State.Msgs)
		}
		return err
	})
	return q.CheckDeliveries()
}
