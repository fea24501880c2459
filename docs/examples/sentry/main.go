// Command sentry is a worker that reports its failures to SENTRY_DSN.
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

	"github.com/getsentry/sentry-go"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func report(ctx context.Context, job *holdfast.Job, next func(context.Context) error) error {
	hub := sentry.CurrentHub().Clone()
	hub.Scope().SetTags(map[string]string{"holdfast.queue": job.Queue, "holdfast.task": job.Task})
	err := next(sentry.SetHubOnContext(ctx, hub))
	if err != nil && !errors.Is(err, holdfast.ErrSuspended) {
		hub.CaptureException(err)
	}
	return err
}

type order struct {
	User string `json:"user"`
}

func charge(ctx context.Context, _ *holdfast.Job, o order) (any, error) {
	sentry.GetHubFromContext(ctx).Scope().SetUser(sentry.User{ID: o.User})
	time.Sleep(100 * time.Millisecond) // the bank
	return nil, fmt.Errorf("the card of %s was declined", o.User)
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	if err := sentry.Init(sentry.ClientOptions{}); err != nil {
		return err
	}
	defer sentry.Flush(2 * time.Second)
	c, err := holdfast.Connect("", holdfast.WithMiddleware(holdfast.Middleware{Run: report}))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return c.Work(ctx, holdfast.Worker{Concurrency: 8}, holdfast.NewTask[order, any]("BILLING", "charge").Handle(charge))
}
