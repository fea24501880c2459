// A workflow dies if its child returns a value of another type. Its failure task then refunds it.
// Since: 0.5.0
// Broken: 0.6.0
// Compat: bad-data
// Output:
// refund "p1"

package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func main() {
	c, queue := must(holdfast.Connect(os.Getenv("NATS_URL"))), os.Getenv("QUEUE")
	ctx, stop := context.WithTimeout(context.Background(), 20*time.Second)
	defer stop()
	pack := holdfast.NewTask[int, string](queue, "pack")
	refund := holdfast.NewTask[int, int](queue, "refund")
	order := holdfast.NewWorkflow[int, []int](queue, "order", holdfast.OnFailure(refund))
	must(order.Enqueue(ctx, c, 1))
	_ = c.Work(ctx, holdfast.Worker{},
		pack.Handle(func(context.Context, *holdfast.Job, int) (string, error) { return "no number", nil }),
		order.Handle(func(ctx context.Context, job *holdfast.Job, id int) ([]int, error) {
			if _, err := holdfast.Step(ctx, job, "charge", func() (string, error) { return "p1", nil }); err != nil {
				return nil, err
			}
			return holdfast.Map(ctx, job, "pack", holdfast.NewTask[int, int](queue, "pack"), []int{id})
		}),
		refund.Handle(func(_ context.Context, job *holdfast.Job, _ int) (int, error) {
			fmt.Println("refund", string(job.Failure.Steps["charge"]))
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
