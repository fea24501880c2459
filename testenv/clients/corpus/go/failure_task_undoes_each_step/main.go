// A failure task undoes each name in Steps, and its workflow has a map.
// Since: 0.5.0
// Broken: 0.6.0
// Compat: failure-steps
// Output:
// undo charge "p1"

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func main() {
	c, queue := must(holdfast.Connect(os.Getenv("NATS_URL"))), os.Getenv("QUEUE")
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	check := holdfast.NewTask[int, int](queue, "check")
	undo := holdfast.NewTask[int, int](queue, "undo")
	order := holdfast.NewWorkflow[int, int](queue, "order", holdfast.OnFailure(undo))
	must(order.Enqueue(ctx, c, 1))
	_ = c.Work(ctx, holdfast.Worker{},
		check.Handle(func(_ context.Context, _ *holdfast.Job, item int) (int, error) { return item, nil }),
		order.Handle(func(ctx context.Context, job *holdfast.Job, _ int) (int, error) {
			if _, err := holdfast.Step(ctx, job, "charge", func() (string, error) { return "p1", nil }); err != nil {
				return 0, err
			}
			_, err := holdfast.Map(ctx, job, "checks", check, []int{1, 2})
			return 0, cmp.Or(err, holdfast.Permanent(errors.New("sold out")))
		}),
		undo.Handle(func(_ context.Context, job *holdfast.Job, _ int) (int, error) {
			for name, value := range job.Failure.Steps {
				fmt.Println("undo", name, string(value))
			}
			stop()
			return 0, nil
		}))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
