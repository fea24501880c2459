package holdfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"
)

// FollowOptions select a part of a job's output. The zero value selects all of it.
type FollowOptions struct {
	// Topics has up to 64 topics. If it is empty, all are followed, including "log".
	Topics []string
	// After is the Position of the last event that the caller has.
	After uint64
}

// An OutputEvent is one event of [Ref.Follow]. Fields that do not apply to its kind are zero.
type OutputEvent struct {
	// Kind is "line" for a value, "void" if earlier lines are withdrawn, "gap" if lines are missing, or "end".
	Kind     string `json:"kind"`
	Position uint64 `json:"position"`

	Topic string          `json:"topic,omitempty"`
	Value json.RawMessage `json:"value,omitempty"`
	// Step is the innermost step that has emitted a line, or whose lines are void.
	Step string `json:"step,omitempty"`

	// A line of the topic "log" has a string as its value, the Level "debug", "info", "warn" or "error", and these fields.
	Level   string    `json:"level,omitempty"`
	Time    time.Time `json:"time,omitzero"`
	Attempt int       `json:"attempt,omitempty"`

	// A void withdraws the lines from the position Since on that have its Step, or with All any step. The log stays.
	Since uint64 `json:"since,omitempty"`
	All   bool   `json:"all,omitempty"`

	// Reason may explain a gap. After one with Reset, discard all lines, because the oldest stored one follows.
	Reason string `json:"reason,omitempty"`
	Reset  bool   `json:"reset,omitempty"`

	// State is "done", "dead" or "cancelled" at the end. If Incomplete is true, use the job's result instead of its lines.
	State      string `json:"state,omitempty"`
	Incomplete bool   `json:"incomplete,omitempty"`
}

// Follow iterates over the job's output, as it is emitted or afterwards; see [Job.Emit]. It waits through retries and
// outages, and stops after the event "end" or an error. A dead or cancelled job is an end too, and [Ref.Result] has its
// error. Add the events to a [Transcript] to drop the lines of failed tries.
//
// On a test client it does not wait: after the lines so far, a job that has not ended gives an error.
func (r *Ref[A, R]) Follow(ctx context.Context, options FollowOptions) iter.Seq2[OutputEvent, error] {
	return func(yield func(OutputEvent, error) bool) {
		job, next, metGap := r, options, false
		for {
			page, err := job.readOutput(ctx, next)
			if err != nil {
				yield(OutputEvent{}, err)
				return
			}
			for _, event := range page.events() {
				metGap = metGap || event.Kind == outputGap
				if !yield(event, nil) {
					return
				}
			}
			if page.End != nil {
				incomplete := page.Incomplete || metGap
				yield(OutputEvent{Kind: outputEnd, Position: page.Next, State: page.End.State, Incomplete: incomplete}, nil)
				return
			}
			job = r.task.byOrigin(r.client, page.origin()) // a later job may get the same ID
			next.After = page.Next
		}
	}
}

// readOutput repeats a long poll until the server has replied.
func (r *Ref[A, R]) readOutput(ctx context.Context, options FollowOptions) (*outputPage, error) {
	for _, topic := range options.Topics {
		if err := checkTopic(topic); err != nil {
			return nil, err
		}
	}
	request := apiRequest{OutputAfter: &options.After, OutputTopics: options.Topics, Wait: resultWait.String()}
	for {
		var page outputPage
		err := r.call(ctx, "INFO", request, &page)
		if err == nil && page.End != nil && page.End.State == "" { // the outcome did not fit the page
			err = r.task.byOrigin(r.client, page.origin()).call(ctx, "INFO", apiRequest{}, page.End)
		}
		switch {
		case err == nil:
			return &page, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case !errors.Is(err, ErrUnconfirmed):
			return nil, err
		}
	}
}

func (p *outputPage) origin() origin { return origin{queueID: p.QueueID, seq: p.Seq} }

// events returns those before the end. It omits lines of unknown types.
func (p *outputPage) events() (events []OutputEvent) {
	if p.Gap {
		events = append(events, OutputEvent{Kind: outputGap, Reset: true, Reason: "earlier lines are no longer stored"})
	}
	for _, line := range p.Lines {
		event := OutputEvent{
			Kind: cmp.Or(line.Type, outputValue), Position: line.Position, Topic: line.Topic, Value: line.Value,
			Step: line.Step, Level: line.Level, Attempt: line.Attempt, Since: line.From, All: line.All, Reason: line.Reason,
		}
		if line.Time != 0 {
			event.Time = time.UnixMilli(line.Time)
		}
		if line.Type == "" || line.Type == outputVoid || line.Type == outputGap {
			events = append(events, event)
		}
	}
	return events
}

// A Transcript collects the events of [Ref.Follow], and keeps the lines that count. The zero value is empty. It is not safe
// for concurrent use.
type Transcript struct {
	lines             []OutputEvent
	position          uint64
	incomplete, ended bool
}

// Add applies the next event.
func (t *Transcript) Add(event OutputEvent) {
	t.position = event.Position
	t.ended = event.Kind == outputEnd
	t.incomplete = t.incomplete || event.Incomplete || event.Kind == outputGap
	switch {
	case event.Kind == outputValue:
		t.lines = append(t.lines, event)
	case event.Kind == outputVoid:
		t.lines = slices.DeleteFunc(t.lines, func(line OutputEvent) bool {
			return line.Position >= event.Since && line.Topic != topicLog && (event.All || line.Step == event.Step)
		})
	case event.Reset:
		t.lines = nil
	}
}

// Lines returns the lines that have not been withdrawn.
func (t *Transcript) Lines() []OutputEvent { return slices.Clone(t.lines) }

// Values returns the values of a topic.
func (t *Transcript) Values(topic string) (values []json.RawMessage) {
	for _, line := range t.lines {
		if line.Topic == topic {
			values = append(values, line.Value)
		}
	}
	return values
}

// Text joins those values of a topic that are strings.
func (t *Transcript) Text(topic string) string {
	var text strings.Builder
	for _, value := range t.Values(topic) {
		part, _ := decode[string](value)
		text.WriteString(part)
	}
	return text.String()
}

// Position returns the value of [FollowOptions.After] that continues the transcript.
func (t *Transcript) Position() uint64 { return t.position }

// Incomplete reports whether lines are missing, or may not be those of the run that has finished the job.
func (t *Transcript) Incomplete() bool { return t.incomplete }

// Ended reports whether the last event was the job's end.
func (t *Transcript) Ended() bool { return t.ended }
