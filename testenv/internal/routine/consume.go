package routine

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A consumeWorker is the loop that the job guide recommends, on a connection of its own.
type consumeWorker struct {
	WorkerConfig
	loop jetstream.ConsumeContext
	done chan struct{}
}

// StartConsume starts a nats.go worker that calls Consume with PullMaxMessages(1).
//
//nolint:ireturn // a StartWorker
func StartConsume(ctx context.Context, c WorkerConfig) (Worker, error) {
	js, err := connect(c.URLs, nats.SetCustomDialer(tapDialer{c.Record}), nats.NoCallbacksAfterClientClose(),
		nats.DisconnectErrHandler(func(*nats.Conn, error) { c.Record(Disconnected, 0, 0) }),
		nats.ReconnectHandler(func(*nats.Conn) { c.Record(Reconnected, 0, 0) }))
	if err != nil {
		return nil, err
	}
	w := &consumeWorker{WorkerConfig: c, done: make(chan struct{})}
	if err := retry(ctx, func(call context.Context) error {
		consumer, err := js.Consumer(call, c.Queue, c.Consumer)
		if err == nil {
			w.loop, err = consumer.Consume(func(m jetstream.Msg) { w.run(ctx, m) }, jetstream.PullMaxMessages(1))
		}
		return err
	}); err != nil {
		js.Conn().Close()
		return nil, err
	}
	closed := w.loop.Closed()
	go func() {
		defer close(w.done)
		defer js.Conn().Close()
		select {
		case <-closed:
		case <-ctx.Done():
		}
	}()
	return w, nil
}

func (w *consumeWorker) Drain() { w.loop.Drain() }

func (w *consumeWorker) Wait() { <-w.done }

func (w *consumeWorker) run(ctx context.Context, m jetstream.Msg) {
	id, length, err := parsePayload(string(m.Data()))
	meta, metaErr := m.Metadata()
	if err != nil || metaErr != nil {
		return // the check reports the job as lost
	}
	record := func(a Action) { w.Record(a, id, int(meta.NumDelivered)) }
	record(Started)
	renew := time.NewTicker(w.ReportEvery)
	defer renew.Stop()
	for finished := time.After(length); ; {
		select {
		case <-ctx.Done():
			return
		case <-renew.C:
			if m.InProgress() == nil {
				record(Reported)
			}
		case <-finished:
			record(Finished)
			if retry(ctx, m.DoubleAck) == nil {
				record(Confirmed)
			}
			return
		}
	}
}
