// A step and a result may hold an error beside their data, or text that was cut inside a character.
// Output:
// charged
// map[id:7 warning:map[]] "caf\ufffd"

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

type receipt struct {
	Charge map[string]any
	Note   string
}

func main() {
	nc := must(nats.Connect(os.Getenv("NATS_URL")))
	defer nc.Close()
	c := holdfast.New(nc)
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	pay := holdfast.NewWorkflow[int, receipt](os.Getenv("QUEUE"), "pay")
	go func() {
		_ = c.Work(ctx, holdfast.Worker{}, pay.Handle(func(ctx context.Context, job *holdfast.Job, id int) (receipt, error) {
			charge, err := holdfast.Step(ctx, job, "charge", func() (map[string]any, error) {
				fmt.Println("charged")
				return map[string]any{"id": id, "warning": errors.New("the card expires soon")}, nil
			})
			return receipt{Charge: charge, Note: "café"[:4]}, err
		}))
	}()
	result := must(must(pay.Enqueue(ctx, c, 7)).Result(ctx))
	fmt.Printf("%v %+q\n", result.Charge, result.Note)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
