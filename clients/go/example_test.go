package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

var Square = holdfast.NewTask[int, int]("MATH", "square")

func square(_ context.Context, _ *holdfast.Job, n int) (int, error) { return n * n, nil }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// The examples use a test client, so that they run without a server. A program has Connect and Work in its place.
func Example() {
	ctx, c := context.Background(), holdfast.NewTestClient()

	job, err := Square.Enqueue(ctx, c.Client, 7, holdfast.PriorityHigh, holdfast.Delay(time.Minute))
	check(err)
	check(c.Drain(ctx, Square.Handle(square)))
	fmt.Println(job.Result(ctx))
	// Output: 49 <nil>
}

func ExampleClient_Work() {
	c, err := holdfast.Connect("")
	check(err)
	defer c.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	check(c.Work(ctx, holdfast.Worker{Concurrency: 8}, Square.Handle(square)))
}

func ExampleTask_EnqueueMany() {
	ctx, c := context.Background(), holdfast.NewTestClient()

	outcomes, err := Square.EnqueueMany(ctx, c.Client, []holdfast.Item[int]{
		{Args: 1},
		{Args: 2, Options: []holdfast.Option{holdfast.Priority(10)}},
		{Args: 3},
	})
	fmt.Println(err)
	fmt.Println(outcomes[0].Job.Seq, errors.Is(outcomes[1].Err, holdfast.ErrInvalid), outcomes[2].Job.Seq)
	// Output:
	// 1 of 3 jobs failed; item 1: holdfast: invalid input: the priority 10 is not between 0 and 9
	// 1 true 2
}

func ExampleTask_FanOut() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	report := holdfast.NewTask[string, any]("MATH", "report")

	afterAll, err := Square.FanOut(ctx, c.Client, []int{1, 2, 3})
	check(err)
	_, err = report.Enqueue(ctx, c.Client, "squares:", afterAll)
	check(err)

	check(c.Drain(ctx, Square.Handle(square), report.Handle(func(ctx context.Context, job *holdfast.Job, title string) (any, error) {
		squares, err := Square.Results(ctx, job)
		fmt.Println(title, squares)
		return nil, err
	})))
	// Output: squares: [1 4 9]
}

func ExampleTask_OutboxRow() {
	ctx, c := context.Background(), holdfast.NewTestClient()

	row, err := Square.OutboxRow(ctx, c.Client, 7, holdfast.ID("seven"))
	check(err)
	// In the application's transaction:
	//
	//	tx.Exec(ctx, "INSERT INTO holdfast_outbox (subject, headers, payload_text) VALUES ($1, $2, $3)",
	//		row.Subject, row.Headers, row.PayloadText)
	fmt.Println(row.Subject, row.Headers, row.PayloadText)
	// Output: math.square {"Holdfast-Id":"seven"} 7
}

func ExampleStep() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	ship := holdfast.NewWorkflow[int, string]("ORDERS", "ship")
	handler := ship.Handle(func(ctx context.Context, job *holdfast.Job, order int) (string, error) {
		fmt.Println("the handler starts")
		payment, err := holdfast.Step(ctx, job, "charge", func() (string, error) {
			fmt.Println("charging order", order)
			return "payment-1", nil
		})
		if err != nil {
			return "", err
		}
		return payment, holdfast.Sleep(ctx, job, "cooling-off", 2*time.Hour)
	})

	job, err := ship.Enqueue(ctx, c.Client, 17)
	check(err)
	check(c.Drain(ctx, handler))
	fmt.Println(job.Result(ctx))
	// Output:
	// the handler starts
	// charging order 17
	// the handler starts
	// payment-1 <nil>
}

func ExampleWaitFor() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	refund := holdfast.NewWorkflow[int, any]("ORDERS", "refund")
	for _, order := range []int{17, 18} {
		_, err := refund.Enqueue(ctx, c.Client, order, holdfast.ID(fmt.Sprint("refund-", order)))
		check(err)
	}
	check(refund.ByID(c.Client, "refund-17").Signal(ctx, "approved", "Ada"))

	check(c.Drain(ctx, refund.Handle(func(ctx context.Context, job *holdfast.Job, order int) (any, error) {
		by, approved, err := holdfast.WaitFor[string](ctx, job, "approved", 72*time.Hour)
		if err == nil {
			fmt.Printf("%d: %t %q\n", order, approved, by)
		}
		return nil, err
	})))
	// Output:
	// 17: true "Ada"
	// 18: false ""
}

func ExampleMap() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	table := holdfast.NewWorkflow[[]int, []int]("MATH", "table")
	handler := table.Handle(func(ctx context.Context, job *holdfast.Job, numbers []int) ([]int, error) {
		return holdfast.Map(ctx, job, "squares", Square, numbers)
	})

	job, err := table.Enqueue(ctx, c.Client, []int{4, 5, 6})
	check(err)
	check(c.Drain(ctx, handler, Square.Handle(square)))
	fmt.Println(job.Result(ctx))
	// Output: [16 25 36] <nil>
}

func ExampleMiddleware() {
	ctx := context.Background()
	c := holdfast.NewTestClient(holdfast.WithMiddleware(holdfast.Middleware{
		Enqueue: func(ctx context.Context, jobs []*holdfast.Request, next func(context.Context) error) error {
			for _, job := range jobs {
				job.SetHeader("Request-Id", "r-42")
			}
			return next(ctx)
		},
		Run: func(ctx context.Context, job *holdfast.Job, next func(context.Context) error) error {
			fmt.Println("running", job.Task, "for", job.Header("Request-Id"))
			return next(ctx)
		},
	}))

	_, err := Square.Enqueue(ctx, c.Client, 7)
	check(err)
	check(c.Drain(ctx, Square.Handle(square)))
	// Output: running square for r-42
}

func ExampleRef_Follow() {
	ctx := context.Background()
	c := holdfast.NewTestClient()
	answer := holdfast.NewWorkflow[string, any]("AGENTS", "answer")
	tries := 0
	handler := answer.Handle(func(ctx context.Context, job *holdfast.Job, name string) (any, error) {
		return holdfast.Step(ctx, job, "model", func() (any, error) {
			tries++
			check(job.Emit("token", "Hello, "))
			if tries == 1 {
				return nil, errors.New("the model is overloaded")
			}
			return nil, job.Emit("token", name)
		})
	})

	job, err := answer.Enqueue(ctx, c.Client, "Ada")
	check(err)
	check(c.Drain(ctx, handler))
	var transcript holdfast.Transcript
	for event, err := range job.Follow(ctx, holdfast.FollowOptions{}) {
		check(err)
		transcript.Add(event)
		fmt.Printf("%s %q\n", event.Kind, transcript.Text("token"))
	}
	// Output:
	// line "Hello, "
	// void ""
	// line "Hello, "
	// line "Hello, Ada"
	// end "Hello, Ada"
}
