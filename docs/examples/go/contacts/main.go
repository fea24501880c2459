// Contacts updates contacts in a CRM that replies 429.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"syscall"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// Change has the arguments of the task.
type Change struct {
	Contact string `json:"contact"`
}

func syncContact(ctx context.Context, _ *holdfast.Job, change Change) (any, error) {
	address := os.Getenv("CRM_URL") + "/contacts?name=" + url.QueryEscape(change.Contact)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, nil) //nolint:gosec // the host is a setting
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request) //nolint:gosec // likewise
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusTooManyRequests {
		delay := holdfast.ParseRetryAfter(response.Header.Get("Retry-After"))
		return nil, holdfast.HoldTenant(errors.New("the CRM is busy"), delay)
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the CRM replied %s", response.Status)
	}
	return nil, nil
}

func work() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := holdfast.Connect("")
	if err != nil {
		return err
	}
	defer c.Close()
	task := holdfast.NewTask[Change, any]("CRM", "sync")
	return c.Work(ctx, holdfast.Worker{Concurrency: 50}, task.Handle(syncContact))
}

func main() {
	if err := work(); err != nil {
		log.Fatal(err)
	}
}
