package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// A chat receives chatTurns messages, restarts with the argument "NAME again", and receives as many more.
const chatTurns = 3

var (
	undo = holdfast.NewTask[string, string](queue, "undo")
	saga = holdfast.NewWorkflow[string, string](queue, "saga", holdfast.OnFailure(undo))
	race = holdfast.NewWorkflow[string, string](queue, "race")
	chat = holdfast.NewWorkflow[string, string](queue, "chat")
)

// runSaga ships, or refunds and dies. It sleeps in both cases, so that a later run has to observe the same outcome.
func runSaga(ctx context.Context, job *holdfast.Job, name string) error {
	if err := runStep(ctx, job, name, "charge"); err != nil {
		return err
	}
	value, outcome := holdfast.StepWith(ctx, job, "ship", func() (string, error) {
		value := rand.Text()
		if report("ran", name, "ship", value); mathrand.N(3) > 0 {
			return "", errors.New(value)
		}
		return value, nil
	}, holdfast.MaxAttempts(2), holdfast.Backoff(500*time.Millisecond, time.Second))
	next := "receipt"
	if failed, ok := errors.AsType[*holdfast.StepFailedError](outcome); ok {
		value, next = "failed with "+failed.Message, "refund"
		report("doomed", name, "dead", "-")
	} else if outcome != nil {
		return outcome
	}
	report("saved", name, "ship", value)
	if err := runStep(ctx, job, name, next); err != nil {
		return err
	}
	if err := holdfast.Sleep(ctx, job, "sleep", time.Second); err != nil {
		return err
	}
	return outcome
}

func runUndo(_ context.Context, job *holdfast.Job, name string) (string, error) {
	report("undone", name, job.Failure.State, string(job.Failure.Steps["charge"]))
	return name, nil
}

// cancelSome cancels every fourth saga, at any point of its life.
func cancelSome(ctx context.Context, job *holdfast.Ref[string, string], name string) {
	if mathrand.N(4) == 0 {
		_ = pause(ctx, mathrand.N(time.Second)) // ctx does not end
		report("doomed", name, "cancelled", "-")
		_ = untilAnswered(func() error { return job.Cancel(ctx) }) // the saga may have ended
	}
}

// runRace takes the first of a signal, a message and a timeout, and runs again when the losers have come too.
func runRace(ctx context.Context, job *holdfast.Job, name string) error {
	sources := holdfast.Sources{Signals: []string{"stop"}, Topics: []string{"go"}}
	first, received, err := holdfast.WaitForAny[string](ctx, job, "first", sources, 500*time.Millisecond)
	if err != nil {
		return err
	}
	if report("saved", name, "first", fmt.Sprint(first, received)); first.Name == "go" {
		report("read", name, "go", first.Value)
	} else if err := receive(ctx, job, name, "go", "go"); err != nil {
		return err
	}
	return holdfast.Sleep(ctx, job, "sleep", time.Second)
}

func compete(ctx context.Context, job *holdfast.Ref[string, string], name string) {
	for _, i := range mathrand.Perm(2) {
		_ = pause(ctx, mathrand.N(time.Second)) // ctx does not end
		if i == 0 {
			send(ctx, job, name, "go", "go")
		} else {
			_ = untilAnswered(func() error { return job.Signal(ctx, "stop", name) }) // the race may have ended
		}
	}
}

func runChat(ctx context.Context, job *holdfast.Job, args string) error {
	name, from := jobName(args), 0
	if args != name {
		from = chatTurns
	}
	for i := range chatTurns {
		if err := receive(ctx, job, name, fmt.Sprint("turn", from+i), "chat"); err != nil {
			return err
		}
	}
	if from == 0 {
		return chat.Restart(ctx, job, name+" again")
	}
	return nil
}

func converse(ctx context.Context, job *holdfast.Ref[string, string], name string) {
	for i := range 2 * chatTurns {
		_ = pause(ctx, mathrand.N(2*time.Second)-time.Second) // half of them follow at once
		send(ctx, job, name, fmt.Sprint("turn", i), "chat")
	}
}

func receive(ctx context.Context, job *holdfast.Job, name, step, topic string) error {
	value, _, err := holdfast.Receive[string](ctx, job, step, topic, holdfast.Forever)
	if err == nil {
		report("read", name, step, value)
	}
	return err
}

// send sends the message that a step should read, sometimes twice. A repeat may fail because the job has read it and ended.
func send(ctx context.Context, job *holdfast.Ref[string, string], name, step, topic string) {
	value := rand.Text()
	for range 1 + mathrand.N(2) {
		if untilAnswered(func() error {
			_, err := job.Send(ctx, topic, value, holdfast.ID(step))
			return err
		}) == nil {
			report("sent", name, step, value)
		}
	}
}
