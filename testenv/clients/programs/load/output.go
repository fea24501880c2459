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

var agent = holdfast.NewWorkflow[string, string](queue, "agent", holdfast.Backoff(100*time.Millisecond, time.Second))

// runAgent streams two steps, each of which saves the text that it has emitted. After each, it emits a full stop.
func runAgent(ctx context.Context, job *holdfast.Job, name string) error {
	for _, step := range []string{"draft", "answer"} {
		text, err := holdfast.Step(ctx, job, step, func() (string, error) { return emitTokens(ctx, job) })
		if err != nil {
			return err
		}
		report("saved", name, step, text)
		if err := job.Emit("token", "."); err != nil {
			return err
		}
	}
	return nil
}

// emitTokens fails about every third time.
func emitTokens(ctx context.Context, job *holdfast.Job) (text string, err error) {
	for range 5 {
		token := rand.Text()[:4]
		text += token
		if err := errors.Join(job.Emit("token", token), pause(ctx, 30*time.Millisecond)); err != nil {
			return "", err
		}
		if mathrand.N(12) == 0 {
			return "", errors.New("the model is overloaded")
		}
	}
	return text, nil
}

// followAgent reports the text that a follower is left with. The follower reconnects at random.
func followAgent(ctx context.Context, job *holdfast.Ref[string, string], name string) {
	var transcript holdfast.Transcript
	for !transcript.Ended() {
		for event, err := range job.Follow(ctx, holdfast.FollowOptions{After: transcript.Position()}) {
			if err != nil {
				report("followed", name, "failed", err)
				return
			}
			transcript.Add(event)
			if mathrand.N(8) == 0 {
				break
			}
		}
	}
	report("followed", name, fmt.Sprint("incomplete=", transcript.Incomplete()), transcript.Text("token"))
}
