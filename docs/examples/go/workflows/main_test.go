package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func TestApprovalAfterTheReminder(t *testing.T) {
	ctx, c := t.Context(), holdfast.NewTestClient()
	job := must(Expense.Enqueue(ctx, c.Client, Claim{120}))
	check(c.Advance(ctx, 25*time.Hour, Expense.Handle(expense)))
	if step := must(job.Info(ctx)).Steps[2]; step.Name != "remind" || step.State != "done" {
		t.Errorf("got %v, want the reminder", step)
	}
	check(job.Signal(ctx, "approve", "Ada"))
	check(c.Drain(ctx, Expense.Handle(expense)))
	if got := must(job.Result(ctx)); got != "approved by Ada" {
		t.Error(got)
	}
}

func Example_subscription() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	job := must(Subscription.Enqueue(ctx, c.Client, Period{"ada", 1}))
	check(c.Advance(ctx, 75*day, Subscription.Handle(subscription)))
	check(job.Signal(ctx, "cancel", nil))
	check(c.Drain(ctx, Subscription.Handle(subscription)))
	fmt.Println(must(job.Result(ctx)))
	// Output:
	// charging ada-1
	// charging ada-2
	// charging ada-3
	// 3
}

func Example_cancelledTrip() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	job := must(Trip.Enqueue(ctx, c.Client, Booking{3, "Venice"}))
	check(c.Advance(ctx, time.Second, Trip.Handle(trip)))
	check(job.Cancel(ctx))
	check(c.Drain(ctx, UndoTrip.Handle(undoTrip)))
	// Output:
	// booking flight 3
	// cancelling flight-3
}

func Example_agentProgress() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	job := must(Agent.Enqueue(ctx, c.Client, struct{}{}))
	must(job.Send(ctx, "chat", "hello"))
	check(c.Advance(ctx, time.Minute, Agent.Handle(agent)))
	fmt.Println(must(job.Info(ctx)).Progress)
	// Output: you said hello
}
