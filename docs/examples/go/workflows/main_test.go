package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func TestTheDirectorApprovesAfterADay(t *testing.T) {
	ctx, c := t.Context(), holdfast.NewTestClient()
	job := must(Expense.Enqueue(ctx, c.Client, Claim{120}))
	check(c.Advance(ctx, 25*time.Hour, Expense.Handle(expense)))
	approveAll(ctx, c.Client)
	check(c.Drain(ctx, Expense.Handle(expense)))
	if got := must(job.Result(ctx)); got != "paid" {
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

func Example_failedOrder() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	must(Order.Enqueue(ctx, c.Client, Purchase{"O2", []string{"book", "piano"}}))
	for c.Drain(ctx, Order.Handle(order), Ship.Handle(ship), UndoOrder.Handle(undoOrder)) != nil {
		fmt.Println("a job has died")
	}
	// Output:
	// screening O2
	// charging O2
	// a job has died
	// a job has died
	// recalling parcel with book
	// refunding O2
}

func Example_digest() {
	ctx, c := context.Background(), holdfast.NewTestClient()
	for _, alert := range []string{"one", "two", "three"} {
		check(notify(ctx, c.Client, "ada", alert))
		check(c.Advance(ctx, 3*time.Minute, Digest.Handle(digest)))
	}
	check(c.Drain(ctx, Digest.Handle(digest)))
	// Output:
	// to ada [one two]
	// to ada [three]
}

func TestEmptyValuesCount(t *testing.T) {
	for _, value := range []any{nil, "", false, 0} {
		ctx, c := t.Context(), holdfast.NewTestClient()
		plan := must(Subscription.Enqueue(ctx, c.Client, Period{"ada", 1}))
		check(plan.Signal(ctx, "cancel", value))
		check(c.Advance(ctx, 75*day, Subscription.Handle(subscription)))
		if months := must(plan.Result(ctx)); months != 1 {
			t.Errorf("a cancel with %#v ends after %d months", value, months)
		}
	}
}
