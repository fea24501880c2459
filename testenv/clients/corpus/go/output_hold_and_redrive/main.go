// A job dies at a hold. After a redrive, a follower keeps only the values of the run that has succeeded.
// Output:
// true
// run 2

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func main() {
	c := must(holdfast.Connect(""))
	defer c.Close()
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	var runs atomic.Int32
	answer := holdfast.NewTask[string, any](os.Getenv("QUEUE"), "answer", holdfast.MaxAttempts(1))
	handler := answer.Handle(func(_ context.Context, job *holdfast.Job, _ string) (any, error) {
		run := runs.Add(1)
		err := job.Emit("token", fmt.Sprint("run ", run))
		if run == 1 {
			err = holdfast.UseAttempt(holdfast.HoldQueue(errors.New("too many requests"), 100*time.Millisecond))
		}
		return nil, err
	})
	go func() { _ = c.Work(ctx, holdfast.Worker{}, handler) }()

	job := must(answer.Enqueue(ctx, c, "why?"))
	_, err := job.Result(ctx)
	fmt.Println(errors.Is(err, holdfast.ErrDead))
	must(0, job.Redrive(ctx))
	var transcript holdfast.Transcript
	for event, err := range job.Follow(ctx, holdfast.FollowOptions{}) {
		transcript.Add(must(event, err))
	}
	fmt.Println(transcript.Text("token"))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
