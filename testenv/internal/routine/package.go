package routine

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// A stoppable is a Worker whose loop is part of the product.
type stoppable struct {
	stop func()
	done chan struct{}
}

func (w *stoppable) Drain() { w.stop() }

func (w *stoppable) Wait() { <-w.done }

// StartPackage starts a worker of package ingress/worker with its default settings.
//
//nolint:ireturn // a StartWorker
func StartPackage(ctx context.Context, c WorkerConfig) (Worker, error) {
	js, err := connect(c.URLs, nats.NoCallbacksAfterClientClose(),
		nats.DisconnectErrHandler(func(*nats.Conn, error) { c.Record(Disconnected, 0, 0) }),
		nats.ReconnectHandler(func(*nats.Conn) { c.Record(Reconnected, 0, 0) }))
	if err != nil {
		return nil, err
	}
	working, stop := context.WithCancel(ctx)
	w := &stoppable{stop, make(chan struct{})}
	abort := context.AfterFunc(ctx, js.Conn().Close)
	go func() {
		defer close(w.done)
		defer js.Conn().Close()
		defer abort()
		cfg := worker.Config{Queue: c.Queue, Consumer: c.Consumer, OnError: func(error) {}} // the check finds their effects
		err := worker.Run(working, js.Conn(), cfg, func(ctx context.Context, job *worker.Job) ([]byte, error) {
			id, length, err := parsePayload(string(job.Data))
			if err != nil {
				return nil, err
			}
			c.Record(Started, id, job.Attempt)
			if err := Pause(ctx, length); err != nil {
				return nil, err
			}
			c.Record(Finished, id, job.Attempt)
			return job.Data, nil
		})
		if err != nil {
			c.Record(Failed, 0, 0)
		}
	}()
	return w, nil
}
