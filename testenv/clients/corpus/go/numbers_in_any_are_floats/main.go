// Every number in a map of any is a float64, also a time in nanoseconds.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: large-integers
// Output:
// 1700000000

package main

import (
	"context"
	"fmt"
	"log"
	"os"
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
	seconds := holdfast.NewTask[map[string]any, int](os.Getenv("QUEUE"), "seconds")
	handler := seconds.Handle(func(_ context.Context, _ *holdfast.Job, event map[string]any) (int, error) {
		at, _ := event["at"].(float64)
		return int(at / float64(time.Second)), nil
	})
	go func() { _ = c.Work(ctx, holdfast.Worker{}, handler) }()
	ref := must(seconds.Enqueue(ctx, c, map[string]any{"at": int64(1_700_000_000_123_456_789)}))
	fmt.Println(must(ref.Result(ctx)))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
