// Command orders ships an order in durable steps. It is the second program of the Go tutorial.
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

type Order struct {
	Number int
	Items  []string
}

type Approval struct{ By string }

var (
	Ship  = holdfast.NewTask[Order, string]("ORDERS", "ship")
	Label = holdfast.NewTask[string, string]("ORDERS", "label")
)

func ship(ctx context.Context, job *holdfast.Job, order Order) (string, error) {
	payment, err := holdfast.Step(ctx, job, "charge", func() (string, error) { return charge(order) })
	if err != nil {
		return "", err
	}
	if err := holdfast.Sleep(ctx, job, "cooling-off", 2*time.Second); err != nil {
		return "", err
	}
	approval, approved, err := holdfast.WaitFor[Approval](ctx, job, "approval", 72*time.Hour)
	if err != nil {
		return "", err
	}
	if !approved {
		return "", holdfast.Permanent(errors.New("nobody approved the order"))
	}
	labels, err := holdfast.Map(ctx, job, "labels", Label, order.Items)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s, approved by %s: %v", payment, approval.By, labels), nil
}

func charge(order Order) (string, error) {
	fmt.Println("charging order", order.Number)
	return fmt.Sprint("payment-", order.Number), nil
}

func label(_ context.Context, _ *holdfast.Job, item string) (string, error) {
	return item + ".pdf", nil
}

func run(ctx context.Context, c *holdfast.Client, command string) error {
	switch command {
	case "work":
		return c.Work(ctx, holdfast.Worker{}, Ship.Handle(ship), Label.Handle(label))
	case "order":
		_, err := Ship.Enqueue(ctx, c, Order{17, []string{"lamp", "desk"}}, holdfast.ID("order-17"))
		return err
	case "approve":
		job := Ship.ByID(c, "order-17")
		if err := job.Signal(ctx, "approval", Approval{By: "Ada"}); err != nil {
			return err
		}
		receipt, err := job.Result(ctx)
		fmt.Println(receipt)
		return err
	}
	return errors.New("usage: orders work|order|approve")
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	c, err := holdfast.Connect("")
	if err == nil {
		err = run(ctx, c, os.Args[len(os.Args)-1])
		c.Close()
	}
	if stop(); err != nil {
		log.Fatal(err)
	}
}
