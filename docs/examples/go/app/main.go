// Command app sends emails and builds a photo album. It is the first program of the Go tutorial.
package main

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

type Email struct{ To, Text string }

var (
	Send   = holdfast.NewTask[Email, any]("APP", "send", holdfast.MaxAttempts(5))
	Resize = holdfast.NewTask[int, string]("APP", "resize")
	Album  = holdfast.NewTask[string, string]("APP", "album")
)

func send(_ context.Context, job *holdfast.Job, email Email) (any, error) {
	if email.Text == "Welcome" && job.Attempt == 1 {
		return nil, errors.New("the mail server is busy") // the job is retried
	}
	fmt.Println("sent", email.Text, "to", email.To)
	return nil, nil
}

func resize(_ context.Context, _ *holdfast.Job, width int) (string, error) {
	return fmt.Sprintf("%d.jpg", width), nil
}

func album(ctx context.Context, job *holdfast.Job, title string) (string, error) {
	files, err := Resize.Results(ctx, job)
	return fmt.Sprint(title, files), err
}

func signUp(ctx context.Context, c *holdfast.Client, user string) error {
	_, err := Send.Enqueue(ctx, c, Email{user, "Welcome"}, holdfast.PriorityHigh, holdfast.Unique("welcome-"+user))
	if err == nil {
		_, err = Send.Enqueue(ctx, c, Email{user, "Any questions?"}, holdfast.Delay(72*time.Hour))
	}
	return err
}

func startAlbum(ctx context.Context, c *holdfast.Client, title string) (*holdfast.Ref[string, string], error) {
	afterResizing, err := Resize.FanOut(ctx, c, []int{320, 1280})
	if err != nil {
		return nil, err
	}
	return Album.Enqueue(ctx, c, title, afterResizing)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := holdfast.Connect("")
	check(err)
	defer c.Close()

	check(Send.Schedule(ctx, c, holdfast.Schedule{Name: "digest", Pattern: "0 8 * * *"}, Email{"all", "Digest"}))
	check(signUp(ctx, c, "ada"))
	job, err := startAlbum(ctx, c, "Lisbon")
	check(err)
	go func() { fmt.Println(job.Result(ctx)) }()
	check(c.Work(ctx, holdfast.Worker{Concurrency: 8}, Send.Handle(send), Resize.Handle(resize), Album.Handle(album)))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
