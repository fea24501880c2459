// A concurrency of 1 runs one job at a time, also if a handler outlasts its timeout.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: abandon
// Slow: 20 s
// Output:
// running: 1

package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func main() {
	nc := must(nats.Connect(os.Getenv("NATS_URL")))
	defer nc.Close()
	c := holdfast.New(nc)
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	var running atomic.Int32
	export := holdfast.NewTask[time.Duration, int32](os.Getenv("QUEUE"), "export", holdfast.MaxAttempts(1))
	handler := export.Handle(func(_ context.Context, _ *holdfast.Job, takes time.Duration) (int32, error) {
		count := running.Add(1)
		defer running.Add(-1)
		<-time.After(takes)
		return count, nil
	})
	must(export.Enqueue(ctx, c, 19*time.Second, holdfast.Timeout(time.Second)))
	next := must(export.Enqueue(ctx, c, 0))
	go func() { _ = c.Work(ctx, holdfast.Worker{Concurrency: 1}, handler) }()
	fmt.Println("running:", must(next.Result(ctx)))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
