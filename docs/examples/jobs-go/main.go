package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/ingress/worker"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	nc, err := nats.Connect(cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL), nats.MaxReconnects(-1))
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	if err := createQueue(ctx, js); err != nil {
		return err
	}
	if err := produce(ctx, js); err != nil {
		return err
	}

	// A service would work until it is stopped. This program stops when no job is left.
	group, working := errgroup.WithContext(ctx)
	config := worker.Config{Queue: "INVOICES", Concurrency: 4, OnError: func(err error) { fmt.Println("failed:", err) }}
	group.Go(func() error { return worker.Run(working, nc, config, sendInvoice) })
	group.Go(func() error {
		defer cancel()
		return showDeadLetter(working, js)
	})
	return group.Wait()
}

// createQueue is a smaller `holdfast queue add INVOICES --subjects 'invoices.>'`.
func createQueue(ctx context.Context, js jetstream.JetStream) error {
	queue, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name: "INVOICES", Subjects: []string{"invoices.>"},
		Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew, AllowMsgSchedules: true,
		Metadata: map[string]string{"holdfast.jobs": "true", "holdfast.dead_letter": "INVOICES_DEAD"},
	})
	if err != nil {
		return err
	}
	_, err = js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
		Name: "INVOICES_DEAD", Discard: jetstream.DiscardNew,
		Metadata: map[string]string{"holdfast.dead_letter_for": "INVOICES"},
	})
	if err != nil {
		return err
	}
	_, err = queue.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, MaxDeliver: 5,
		Metadata: map[string]string{"holdfast.retry_base": "200ms"},
	})
	return err
}

func produce(ctx context.Context, js jetstream.JetStream) error {
	for _, job := range []struct {
		body   string
		header nats.Header
	}{
		{"urgent", nats.Header{"Holdfast-Priority": {"9"}}},
		{"delayed", nats.Header{"Holdfast-Delay": {"1s"}}},
		{"unique", nats.Header{"Holdfast-Unique": {"invoice-17"}}},
		{"unique", nats.Header{"Holdfast-Unique": {"invoice-17"}}},
		{"flaky", nil},
		{"malformed", nil},
	} {
		ack, err := js.PublishMsg(ctx, &nats.Msg{Subject: "invoices.send", Header: job.header, Data: []byte(job.body)})
		if err != nil {
			return err
		}
		if ack.Duplicate {
			fmt.Println("already queued:", job.body)
		}
	}
	// WithScheduleEvery or WithScheduleCron would make this a recurring job.
	_, err := js.Publish(ctx, "invoices.schedules.reminder", []byte("scheduled"),
		jetstream.WithScheduleAt(time.Now().Add(time.Second)), jetstream.WithScheduleTarget("invoices.send"))
	return err
}

// sendInvoice stands for the real work.
func sendInvoice(_ context.Context, job *worker.Job) ([]byte, error) {
	switch body := string(job.Data); {
	case body == "malformed":
		return nil, worker.Permanent(errors.New("no recipient"))
	case body == "flaky" && job.Attempt < 3:
		return nil, errors.New("the mail server is busy")
	default:
		fmt.Printf("done: %s (attempt %d)\n", body, job.Attempt)
		return nil, nil
	}
}

// showDeadLetter waits until the queue is empty, and prints its latest dead letter.
func showDeadLetter(ctx context.Context, js jetstream.JetStream) error {
	for range time.Tick(100 * time.Millisecond) {
		queue, err := js.Stream(ctx, "INVOICES")
		if err != nil {
			return err
		}
		if queue.CachedInfo().State.Msgs == 0 {
			break
		}
	}
	dead, err := js.Stream(ctx, "INVOICES_DEAD")
	if err != nil {
		return err
	}
	letter, err := dead.GetLastMsgForSubject(ctx, "invoices.send")
	if err != nil {
		return err
	}
	fmt.Printf("dead: %s (%s)\n", letter.Data, letter.Header.Get("Holdfast-Dead-Detail"))
	return nil
}
