package worker_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// A service runs jobs until it is told to stop.
func ExampleRun() {
	nc, stopNode := startExampleQueue("EMAILS") // a service calls nats.Connect(url, nats.MaxReconnects(-1))
	defer stopNode()
	_, _ = nc.Request("emails.send", []byte("welcome, Ada"), time.Minute)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := worker.Run(ctx, nc, worker.Config{Queue: "EMAILS", Concurrency: 8},
		func(ctx context.Context, job *worker.Job) ([]byte, error) {
			fmt.Printf("sending %q, attempt %d\n", job.Data, job.Attempt)
			stop() // stands for SIGTERM; the running job still finishes
			return nil, nil
		})
	fmt.Println("stopped:", err)
	// Output:
	// sending "welcome, Ada", attempt 1
	// stopped: <nil>
}

// A test publishes a job, and runs the service's handler on it.
func ExampleRunOne() {
	nc, stopNode := startExampleQueue("EMAILS") // a test calls testenv.Start
	defer stopNode()
	_, _ = nc.Request("emails.send", []byte(`{"to":""}`), time.Minute)

	send := func(ctx context.Context, job *worker.Job) ([]byte, error) {
		var email struct{ To string }
		if json.Unmarshal(job.Data, &email) != nil || email.To == "" {
			return nil, worker.Permanent(errors.New("no recipient"))
		}
		return []byte("sent"), nil
	}
	fmt.Println(worker.RunOne(context.Background(), nc, worker.Config{Queue: "EMAILS"}, send))
	// Output: no recipient
}

// A long job saves its position, and gives up its worker between steps.
func ExampleJob_SetProgress() {
	export := func(ctx context.Context, job *worker.Job) ([]byte, error) {
		page, _ := strconv.Atoi(job.Progress())
		if page == 2 {
			return []byte("2 pages"), nil
		}
		fmt.Println("exporting page", page+1)
		if err := job.SetProgress(strconv.Itoa(page + 1)); err != nil {
			return nil, err
		}
		return nil, worker.Snooze(time.Minute)
	}

	// A handler can be tested without a server.
	job := &worker.Job{}
	for range 3 {
		result, err := export(context.Background(), job)
		fmt.Printf("%q, %v\n", result, err)
	}
	// Output:
	// exporting page 1
	// "", snoozed for 1m0s
	// exporting page 2
	// "", snoozed for 1m0s
	// "2 pages", <nil>
}
