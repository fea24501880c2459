package main

import (
	"errors"
	"testing"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func TestApprovedOrder(t *testing.T) {
	ctx, c := t.Context(), holdfast.NewTestClient()
	job, err := Ship.Enqueue(ctx, c.Client, Order{17, []string{"lamp"}})
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(job.Signal(ctx, "approval", Approval{"Ada"}), c.Drain(ctx, Ship.Handle(ship), Label.Handle(label)))
	if got, _ := job.Result(ctx); got != "payment-17, approved by Ada: [lamp.pdf]" {
		t.Error(got, err)
	}
}
