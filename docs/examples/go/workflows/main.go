// Command workflows runs the examples of the guide to workflows.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"sync"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// These functions stand for other services.

func call(words ...any) (any, error) {
	fmt.Println(words...)
	return nil, nil
}

func bookFlight(id int) (string, error) {
	_, err := call("booking flight", id)
	return fmt.Sprint("flight-", id), err
}

func bookHotel(city string) (string, error) {
	switch city {
	case "Atlantis":
		return "", holdfast.Permanent(errors.New("no such city"))
	case "Venice":
		return "", errors.New("the hotel does not answer")
	}
	return "hotel-" + city, nil
}

func cancelFlight(flight string) (any, error) { return call("cancelling", flight) }

var inbox = make(chan *holdfast.OpenAsk, 10)

func sendMail(ask *holdfast.OpenAsk) error {
	fmt.Printf("to the %s: %s\n", ask.Name, ask.Question)
	inbox <- ask
	return nil
}

func pay(amount int) (any, error) { return call("paying", amount) }

func charge(key string) (any, error) { return call("charging", key) }

var billed sync.Map

func bill(invoice, idempotencyKey string) (any, error) {
	if _, repeated := billed.LoadOrStore(idempotencyKey, true); repeated { // a provider drops a repeat
		return invoice, nil
	}
	return charge(invoice)
}

func refund(key string) (any, error) { return call("refunding", key) }

func screenForFraud(id string) (any, error) { return call("screening", id) }

func mailAlerts(user string, alerts []string) (any, error) { return call("to", user, alerts) }

func recall(parcel string) (any, error) { return call("recalling", parcel) }

func sendParcel(item string) (string, error) {
	if item == "piano" {
		return "", holdfast.Permanent(errors.New("too heavy"))
	}
	return "parcel with " + item, nil
}

const day = 24 * time.Hour

type Booking struct {
	ID   int
	City string
}

var (
	Trip     = holdfast.NewWorkflow[Booking, string]("FLOWS", "trip", holdfast.OnFailure(UndoTrip))
	UndoTrip = holdfast.NewTask[Booking, any]("FLOWS", "undo-trip")
)

func trip(ctx context.Context, job *holdfast.Job, b Booking) (string, error) {
	flight, err := holdfast.Step(ctx, job, "flight", func() (string, error) { return bookFlight(b.ID) })
	if err != nil {
		return "", err
	}
	hotel, err := holdfast.StepWith(ctx, job, "hotel", func() (string, error) { return bookHotel(b.City) },
		holdfast.MaxAttempts(3), holdfast.Backoff(10*time.Second, 0))
	if _, failed := errors.AsType[*holdfast.StepFailedError](err); failed {
		_, err = holdfast.Step(ctx, job, "cancel-flight", func() (any, error) { return cancelFlight(flight) })
		return "no hotel in " + b.City, err
	}
	return flight + ", " + hotel, err
}

func undoTrip(_ context.Context, job *holdfast.Job, _ Booking) (any, error) {
	failure := job.Failure
	if failure == nil || failure.Steps["flight"] == nil || failure.Steps["cancel-flight"] != nil {
		return nil, nil
	}
	var flight string
	if err := json.Unmarshal(failure.Steps["flight"], &flight); err != nil {
		return nil, err
	}
	return cancelFlight(flight)
}

type Purchase struct {
	ID    string
	Items []string
}

var (
	Ship      = holdfast.NewTask[string, string]("FLOWS", "ship")
	UndoOrder = holdfast.NewTask[Purchase, any]("FLOWS", "undo-order")
	Order     = holdfast.NewWorkflow[Purchase, []string]("FLOWS", "order",
		holdfast.Version(1), holdfast.OnFailure(UndoOrder))
)

func ship(_ context.Context, _ *holdfast.Job, item string) (string, error) { return sendParcel(item) }

func order(ctx context.Context, job *holdfast.Job, p Purchase) ([]string, error) {
	if job.Version >= 1 { // version 1 added this step
		if _, err := holdfast.Step(ctx, job, "screen", func() (any, error) { return screenForFraud(p.ID) }); err != nil {
			return nil, err
		}
	}
	if _, err := holdfast.Step(ctx, job, "charge", func() (any, error) { return charge(p.ID) }); err != nil {
		return nil, err
	}
	return holdfast.Map(ctx, job, "parcels", Ship, p.Items)
}

func undoOrder(_ context.Context, job *holdfast.Job, p Purchase) (any, error) {
	failure := job.Failure
	if failure == nil || failure.Steps["charge"] == nil {
		return nil, nil
	}
	list := failure.Steps["parcels"] // all of them, or else the finished ones
	if list == nil {
		list, _ = json.Marshal(slices.Collect(maps.Values(failure.Children["parcels"])))
	}
	var parcels []string
	if err := json.Unmarshal(list, &parcels); err != nil {
		return nil, err
	}
	for _, parcel := range parcels {
		if _, err := recall(parcel); err != nil {
			return nil, err
		}
	}
	return refund(p.ID)
}

type Claim struct{ Amount int }

var Expense = holdfast.NewWorkflow[Claim, string]("FLOWS", "expense")

func expense(ctx context.Context, job *holdfast.Job, claim Claim) (string, error) {
	question := fmt.Sprintf("Pay %d EUR?", claim.Amount)
	approved, answered, err := holdfast.Ask[bool](ctx, job, "manager", question, day, sendMail)
	if err == nil && !answered {
		approved, answered, err = holdfast.Ask[bool](ctx, job, "director", question, 2*day, sendMail)
	}
	switch {
	case err != nil:
		return "", err
	case !answered:
		return "expired", nil
	case !approved:
		return "rejected", nil
	}
	_, err = holdfast.Step(ctx, job, "pay", func() (any, error) { return pay(claim.Amount) })
	return "paid", err
}

type Period struct {
	Customer string
	Month    int
}

var Subscription = holdfast.NewWorkflow[Period, int]("FLOWS", "subscription")

func subscription(ctx context.Context, job *holdfast.Job, p Period) (int, error) {
	_, err := holdfast.Step(ctx, job, "charge", func() (any, error) {
		key, err := holdfast.StepKey(ctx, job)
		if err != nil {
			return nil, err
		}
		return bill(fmt.Sprint(p.Customer, "-", p.Month), key)
	})
	if err != nil {
		return 0, err
	}
	if _, cancelled, err := holdfast.WaitFor[any](ctx, job, "cancel", 30*day); err != nil || cancelled {
		return p.Month, err
	}
	return 0, Subscription.Restart(ctx, job, Period{p.Customer, p.Month + 1})
}

func bookTrips(ctx context.Context, c *holdfast.Client) {
	for _, booking := range []Booking{{1, "Lisbon"}, {2, "Atlantis"}} {
		job := must(Trip.Enqueue(ctx, c, booking))
		fmt.Println(must(job.Result(ctx)))
	}
}

func approveAll(ctx context.Context, c *holdfast.Client) {
	for ask, err := range c.Asks(ctx, "FLOWS") {
		check(err)
		fmt.Println(string(ask.Question), must(ask.Answer(ctx, true)))
	}
}

var Digest = holdfast.NewWorkflow[string, any]("FLOWS", "digest")

func digest(ctx context.Context, job *holdfast.Job, user string) (any, error) {
	alerts, err := holdfast.ReceiveAll[string](ctx, job, "collect", "alerts", 5*time.Minute)
	if err != nil {
		return nil, err
	}
	return holdfast.Step(ctx, job, "mail", func() (any, error) { return mailAlerts(user, alerts) })
}

func notify(ctx context.Context, c *holdfast.Client, user, alert string) error {
	_, err := Digest.Enqueue(ctx, c, user, holdfast.Unique(user), holdfast.Message("alerts", alert))
	return err
}

func approveExpense(ctx context.Context, c *holdfast.Client) {
	job := must(Expense.Enqueue(ctx, c, Claim{120}))
	must((<-inbox).Answer(ctx, true))
	fmt.Println(must(job.Result(ctx)))
}

func subscribe(ctx context.Context, c *holdfast.Client) {
	job := must(Subscription.Enqueue(ctx, c, Period{"ada", 1}))
	check(job.Signal(ctx, "cancel", nil))
	fmt.Println("months:", must(job.Result(ctx)))
}

func main() {
	c := must(holdfast.Connect(""))
	defer c.Close()
	ctx, stop := context.WithCancel(context.Background())
	var worker sync.WaitGroup
	worker.Go(func() {
		check(c.Work(ctx, holdfast.Worker{}, Trip.Handle(trip), UndoTrip.Handle(undoTrip),
			Order.Handle(order), Ship.Handle(ship), UndoOrder.Handle(undoOrder),
			Expense.Handle(expense), Subscription.Handle(subscription)))
	})
	bookTrips(ctx, c)
	approveExpense(ctx, c)
	subscribe(ctx, c)
	fmt.Println(must(must(Order.Enqueue(ctx, c, Purchase{"O1", []string{"book", "lamp"}})).Result(ctx)))
	stop()
	worker.Wait()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
