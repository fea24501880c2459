// Command workflows runs the examples of the guide to workflows.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log"
	"maps"
	"slices"
	"strings"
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

func notify(text string) (any, error) { return call(text) }

func pay(amount int) (any, error) { return call("paying", amount) }

func charge(key string) (any, error) { return call("charging", key) }

func refund(key string) (any, error) { return call("refunding", key) }

func screenForFraud(id string) (any, error) { return call("screening", id) }

func recall(parcel string) (any, error) { return call("recalling", parcel) }

func sendParcel(item string) (string, error) {
	if item == "piano" {
		return "", holdfast.Permanent(errors.New("too heavy"))
	}
	return "parcel with " + item, nil
}

func askModel(question string) iter.Seq[string] {
	return strings.SplitAfterSeq("you said "+question, " ")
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
	var failed *holdfast.StepFailedError
	if errors.As(err, &failed) {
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
	_, err := holdfast.Step(ctx, job, "ask", func() (any, error) { return notify("please approve") })
	if err != nil {
		return "", err
	}
	answers := holdfast.Sources{Signals: []string{"approve", "reject"}}
	decision, decided, err := holdfast.WaitForAny[string](ctx, job, "decision", answers, day)
	if err == nil && !decided {
		_, err = holdfast.Step(ctx, job, "remind", func() (any, error) { return notify("last call") })
		if err != nil {
			return "", err
		}
		decision, decided, err = holdfast.WaitForAny[string](ctx, job, "last-call", answers, 2*day)
	}
	switch {
	case err != nil:
		return "", err
	case !decided:
		return "expired", nil
	case decision.Name == "reject":
		return "rejected by " + decision.Value, nil
	}
	_, err = holdfast.Step(ctx, job, "pay", func() (any, error) { return pay(claim.Amount) })
	return "approved by " + decision.Value, err
}

type Period struct {
	Customer string
	Month    int
}

var Subscription = holdfast.NewWorkflow[Period, int]("FLOWS", "subscription")

func subscription(ctx context.Context, job *holdfast.Job, p Period) (int, error) {
	key := fmt.Sprint(p.Customer, "-", p.Month)
	if _, err := holdfast.Step(ctx, job, "charge", func() (any, error) { return charge(key) }); err != nil {
		return 0, err
	}
	if _, cancelled, err := holdfast.WaitFor[any](ctx, job, "cancel", 30*day); err != nil || cancelled {
		return p.Month, err
	}
	return 0, Subscription.Restart(ctx, job, Period{p.Customer, p.Month + 1})
}

var Agent = holdfast.NewWorkflow[struct{}, []string]("FLOWS", "agent", holdfast.OnUnread("restart"))

func agent(ctx context.Context, job *holdfast.Job, _ struct{}) ([]string, error) {
	var history []string
	for turn := 0; ; turn++ {
		question, ok, err := holdfast.Receive[string](ctx, job, fmt.Sprint("question-", turn), "chat", time.Hour)
		if err != nil || !ok || question == "bye" {
			return history[max(len(history)-20, 0):], err
		}
		answer, err := holdfast.Step(ctx, job, fmt.Sprint("answer-", turn), func() (string, error) {
			var text strings.Builder
			for word := range askModel(question) {
				text.WriteString(word)
				_ = job.SetProgress(text.String()[max(text.Len()-500, 0):])
			}
			return text.String(), nil
		})
		if err != nil {
			return nil, err
		}
		history = append(history, answer)
	}
}

func bookTrips(ctx context.Context, c *holdfast.Client) {
	for _, booking := range []Booking{{1, "Lisbon"}, {2, "Atlantis"}} {
		job := must(Trip.Enqueue(ctx, c, booking))
		fmt.Println(must(job.Result(ctx)))
	}
}

func approveExpense(ctx context.Context, c *holdfast.Client) {
	if must(Expense.Enqueue(ctx, c, Claim{120}, holdfast.ID("expense-7"))).Duplicate {
		return // an earlier run of this program has approved it
	}
	job := Expense.ByID(c, "expense-7")
	check(job.Signal(ctx, "approve", "Ada"))
	fmt.Println(must(job.Result(ctx)))
}

func subscribe(ctx context.Context, c *holdfast.Client) {
	job := must(Subscription.Enqueue(ctx, c, Period{"ada", 1}))
	check(job.Signal(ctx, "cancel", nil))
	fmt.Println("months:", must(job.Result(ctx)))
}

func say(ctx context.Context, c *holdfast.Client, user, text, id string) (*holdfast.Ref[struct{}, []string], error) {
	for {
		chat, err := Agent.Enqueue(ctx, c, struct{}{}, holdfast.Unique(user))
		if err != nil {
			return nil, err
		}
		_, err = chat.Send(ctx, "chat", text, holdfast.ID(id))
		if err == nil {
			return chat, nil
		}
		if info, unknown := chat.Info(ctx); unknown != nil || info.Ended.IsZero() {
			return nil, err
		}
	}
}

func chat(ctx context.Context, c *holdfast.Client) {
	job := must(say(ctx, c, "ada", "hello", "m1"))
	fmt.Println("so far:", must(job.Info(ctx)).Progress)
	job = must(say(ctx, c, "ada", "bye", "m2"))
	fmt.Println(must(job.Result(ctx)))
}

func main() {
	c := must(holdfast.Connect(""))
	defer c.Close()
	ctx, stop := context.WithCancel(context.Background())
	var worker sync.WaitGroup
	worker.Go(func() {
		check(c.Work(ctx, holdfast.Worker{}, Trip.Handle(trip), UndoTrip.Handle(undoTrip),
			Order.Handle(order), Ship.Handle(ship), UndoOrder.Handle(undoOrder),
			Expense.Handle(expense), Subscription.Handle(subscription), Agent.Handle(agent)))
	})
	bookTrips(ctx, c)
	approveExpense(ctx, c)
	subscribe(ctx, c)
	chat(ctx, c)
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
