// The info of a job has its large arguments while the server has them, and marks each value that it leaves out.
// Output:
// dead args 5000 false, step 4002 false, truncated false
// done args 0 true, step 0 true, truncated true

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

type request struct {
	Text  string
	Pages int
}

func write(ctx context.Context, job *holdfast.Job, r request) (any, error) {
	for page := range r.Pages {
		_, err := holdfast.Step(ctx, job, fmt.Sprint("page-", page), func() (string, error) { return r.Text[:4000], nil })
		if err != nil {
			return nil, err
		}
	}
	if r.Pages < 300 {
		return nil, holdfast.Permanent(errors.New("too short"))
	}
	return "written", nil
}

func main() {
	nc := must(nats.Connect(os.Getenv("NATS_URL")))
	defer nc.Close()
	c := holdfast.New(nc)
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	report := holdfast.NewWorkflow[request, any](os.Getenv("QUEUE"), "report")
	go func() { _ = c.Work(ctx, holdfast.Worker{}, report.Handle(write)) }()
	for _, pages := range []int{10, 300} {
		job := must(report.Enqueue(ctx, c, request{strings.Repeat("x", 5000), pages}))
		_, _ = job.Result(ctx)
		info := must(job.Info(ctx))
		last := info.Steps[len(info.Steps)-1]
		fmt.Printf("%s args %d %t, step %d %t, truncated %t\n",
			info.State, len(info.Args.Text), info.ArgsOmitted, len(last.Value), last.Omitted, info.StepsTruncated)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
