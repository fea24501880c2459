package worker_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/worker"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

// awaitReadiness skips other changes, which a loaded machine can cause. A ready worker's cause prints as <nil>.
func awaitReadiness(t *testing.T, changes <-chan error, text string) {
	t.Helper()
	for cause := receive(t, changes); !strings.Contains(fmt.Sprint(cause), text); cause = receive(t, changes) {
		t.Log(cause)
	}
}

func TestHandlersThatDoNotStopAreAbandonedUpToALimit(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{MaxDeliver: 1})
	replies, changes, release, done := q.watchReplies(), make(chan error, 100), make(chan struct{}), make(chan error)
	defer close(release)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	cfg := worker.Config{Queue: "Q", Concurrency: 5, OnError: func(error) {}, OnReady: func(err error) { changes <- err }}
	go func() {
		done <- worker.RunAbandoningAfter(ctx, time.Millisecond, q.nc, cfg, func(ctx context.Context, job *worker.Job) ([]byte, error) {
			if string(job.Data) != "sound" {
				<-release
			}
			return nil, ctx.Err()
		})
	}()
	for i := range 10 { // twice as many as there are slots
		q.publish(fmt.Sprint(i), "Holdfast-Timeout", "2s")
	}
	awaitReply(t, replies, "-NAK the job timed out, and its handler did not stop")
	awaitReadiness(t, changes, worker.ErrAbandoned.Error())
	q.awaitStored("Q_DEAD", 10)

	release <- struct{}{}
	awaitReadiness(t, changes, "<nil>")
	q.publish("sound")
	awaitReply(t, replies, "+ACK")
	stop()
	check(t, receive(t, done)) // although nine handlers are still running
}

func TestAWorkerIsNotReadyWhileItsPullsAreRejected(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{MaxWaiting: 1})
	other := must(q.nc.SubscribeSync(q.nc.NewInbox()))
	check(t, q.nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.Q.workers", other.Subject, []byte("1")))
	changes := make(chan error, 100)
	start(t, q.nc, worker.Config{OnReady: func(err error) { changes <- err }},
		func(context.Context, *worker.Job) ([]byte, error) { return nil, nil })
	awaitReadiness(t, changes, "MaxWaiting")
	q.publish("ends the other pull")
	awaitReadiness(t, changes, "<nil>")
}

// Together, the checkpoints take much longer than a reply waits for its answer.
func TestCheckpointsPassASlowLinkOnce(t *testing.T) {
	t.Parallel()
	const jobs, size, encoded = 40, 60_000, 80_000
	q := startQueue(t, jetstream.ConsumerConfig{}).addHistory()
	for i := range jobs {
		q.publish(fmt.Sprint(i))
	}
	link := proxy.Start(t, q.nc.ConnectedAddr())
	link.Limit(5_000_000/8, 0)
	start(t, connect(t, link.Addr()), worker.Config{Concurrency: jobs}, func(ctx context.Context, job *worker.Job) ([]byte, error) {
		return nil, job.SaveCheckpoint(ctx, make([]byte, size))
	})
	q.awaitStored("Q", 0)
	if up, _ := link.Bytes(); up > jobs*encoded*3/2 {
		t.Errorf("%d bytes were sent for %d", up, jobs*encoded)
	}
}

func TestTheDefaultLogEscapesControlCharacters(t *testing.T) {
	t.Parallel()
	got := worker.LogText(errors.New("müller\x1b[2J\r\u009b\nsecond line"))
	if want := `müller\x1b[2J\r\u009b` + "\n\tsecond line"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
