// Arguments and signals may hold an error. Text that is not UTF-8 is converted first.
// Output:
// "map[agent:M\ufffdller cause:map[]] map[]"

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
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
	report := holdfast.NewWorkflow[map[string]any, string](os.Getenv("QUEUE"), "report")
	agent := strings.ToValidUTF8("M\xfcller", "\ufffd")
	ref := must(report.Enqueue(ctx, c, map[string]any{"agent": agent, "cause": errors.New("refused")}))
	must(0, ref.Signal(ctx, "retried", errors.New("refused again")))
	handler := report.Handle(func(ctx context.Context, job *holdfast.Job, args map[string]any) (string, error) {
		retried, _, err := holdfast.WaitFor[any](ctx, job, "retried", time.Minute)
		return fmt.Sprint(args, retried), err
	})
	go func() { _ = c.Work(ctx, holdfast.Worker{}, handler) }()
	fmt.Printf("%+q\n", must(ref.Result(ctx)))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
