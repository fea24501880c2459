// An error of net/http stores no URL, also inside the application's own error, which keeps all but its credentials.
// Output:
// {"Err":{},"Op":"Get"}
// {"Err":{},"Op":"Get"}
// {"Advice":"Try tomorrow","Cause":{"Err":{},"Op":"Get"},"Code":"sold_out"}
// {"Advice":"Try tomorrow","Cause":{"Err":{},"Op":"Get"},"Code":"sold_out"}

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

type soldOutError struct {
	Code, Advice, Token string
	Cause               error
}

func (e *soldOutError) Error() string { return e.Code }

func main() {
	server := httptest.NewServer(http.RedirectHandler("/swordfish?q=swordfish", http.StatusFound))
	defer server.Close()
	c := must(holdfast.Connect(os.Getenv("NATS_URL")))
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	call := func(ctx context.Context, _ *holdfast.Job, kind string) (int, error) {
		reply, err := server.Client().Do(must(http.NewRequestWithContext(ctx, http.MethodGet, server.URL, http.NoBody)))
		_ = reply.Body.Close() // too many redirects leave a reply beside the error
		if kind == "own" {
			err = &soldOutError{"sold_out", "Try tomorrow", "swordfish", err}
		}
		return 0, holdfast.Permanent(err)
	}
	child := holdfast.NewTask[string, int](os.Getenv("QUEUE"), "child")
	parent := holdfast.NewWorkflow[string, string](os.Getenv("QUEUE"), "parent")
	handler := parent.Handle(func(ctx context.Context, job *holdfast.Job, kind string) (string, error) {
		var ofTask *holdfast.JobError
		var ofStep *holdfast.StepFailedError
		if _, err := holdfast.Map(ctx, job, "child", child, []string{kind}); !errors.As(err, &ofTask) {
			return "", err
		}
		_, err := holdfast.Step(ctx, job, "call", func() (int, error) { return call(ctx, job, kind) })
		if !errors.As(err, &ofStep) {
			return "", err
		}
		return fmt.Sprintf("%s\n%s", ofTask.Fields(), ofStep.Fields), nil
	})
	go func() { _ = c.Work(ctx, holdfast.Worker{}, child.Handle(call), handler) }()
	for _, kind := range []string{"net/http", "own"} {
		fmt.Println(must(must(parent.Enqueue(ctx, c, kind)).Result(ctx)))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
