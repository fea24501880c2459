package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

type streamArgs struct {
	Steps, Count, Bytes int
	MS                  millis
	Fail                float64
}

// stream returns the tags of the tries that have counted.
func stream(ctx context.Context, job *holdfast.Job, args streamArgs) (tags []string, err error) {
	if args.Steps == 0 {
		tag, err := args.emitTokens(job)
		return []string{tag}, err
	}
	for i := range args.Steps {
		tag, err := holdfast.Step(ctx, job, fmt.Sprint("step-", i), func() (string, error) { return args.emitTokens(job) })
		if err != nil {
			return nil, err
		}
		if err := job.Emit("saved", tag); err != nil {
			return nil, err
		}
		tags = append(tags, tag)
	}
	return tags, nil
}

func (a streamArgs) emitTokens(job *holdfast.Job) (string, error) {
	tag, padding := rand.Text(), strings.Repeat("x", a.Bytes)
	for i := range a.Count {
		if err := job.Emit("token", fmt.Sprintf("%s:%d:%s", tag, i, padding)); err != nil {
			return "", err
		}
		<-time.After(a.MS.duration())
	}
	if mathrand.Float64() < a.Fail {
		return "", errors.New("a random failure")
	}
	return tag, nil
}

func follow(ctx context.Context, job *rawRef, c *command) (any, error) {
	var transcript holdfast.Transcript
	var last holdfast.OutputEvent
	kinds := map[string]int{}
	finished := func() bool { return transcript.Ended() || (c.Until > 0 && kinds["line"] == c.Until) }
	for !finished() {
		events := 0
		for event, err := range job.Follow(ctx, holdfast.FollowOptions{Topics: c.Topics, After: transcript.Position()}) {
			if err != nil {
				return nil, err
			}
			transcript.Add(event)
			last = event
			kinds[event.Kind]++
			events++
			if finished() || (c.Reconnect > 0 && events >= c.Reconnect && !event.Reset) {
				break
			}
		}
	}
	return object{
		"lines": transcript.Lines(), "gap": kinds["gap"] > 0, "incomplete": last.Incomplete, "state": last.State,
	}, nil
}
