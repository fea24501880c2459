package holdfast

import (
	"bytes"
	"context"
	"encoding/base64"
	"slices"
	"time"
)

// messageInBase64 precedes the value in the header hdrMessage.
const messageInBase64 = "base64:"

type carriedMessage struct {
	topic string
	value any
}

// Message gives a message of up to 1 MiB to the job with the [Unique] name, for [ReceiveAll]. That job is stored first if
// there is none, and restarts if its handler returns while a message is unread. An [ID] then names the message instead of
// the job, and a repeat within a day is a duplicate.
func Message(topic string, value any) Option {
	return optionFunc(func(job *Request) { job.message = &carriedMessage{topic, value} })
}

// encodeMessage turns the message of a job into its header.
func (c *Client) encodeMessage(job *Request) error {
	topic := job.message.topic
	if !isWord(topic, "") {
		return invalidf("the topic %.100q is empty, or has a space or a control character", topic)
	}
	value, err := c.encodeInput(job, "the value for "+topic, job.message.value)
	if err != nil {
		return invalidf("the value for %q: %w", topic, err)
	}
	job.SetHeader(hdrMessage, topic+" "+messageInBase64+base64.StdEncoding.EncodeToString(value))
	return nil
}

// ReceiveAll waits for d, or until a topic of the workflow's mailbox has 500 messages or 1 MiB. It then takes up to that
// many, oldest first. It leaves out and quarantines those that do not decode. See [Message].
func ReceiveAll[T any](ctx context.Context, job *Job, name, topic string, d time.Duration) (values []T, err error) {
	if job.engine == nil {
		return nil, job.refuseCall("ReceiveAll")
	}
	err = job.engine.runCall(ctx, name, kindReceive, func(c *durableCall) (err error) {
		if !c.saved().isOutcome() {
			wait := &journalEntry{Kind: kindReceive, Name: name, Topics: []string{topic}, All: true}
			err = c.awaitOutcome(wait, d, checkDecodes[T])
		}
		switch saved := c.saved(); {
		case err != nil || saved.State != stepDone:
			return err
		case !saved.All:
			return unreadablef("step %q was saved by Receive; give it a new name", name)
		default:
			values, err = stepValue[[]T](name, saved.value)
			return asUnreadable(err)
		}
	})
	return values, err
}

// saveList queues the valid messages of an event as the outcome of their wait. That entry also takes the quarantined ones,
// to keep the order of the takes.
func (e *engine) saveList(w *openWait, event waitEvent) {
	entry := journalEntry{Kind: w.kind, Name: w.Name, State: stepDone, Topic: event.Name}
	var effects appendOptions
	var values [][]byte
	var problems []error
	for i, raw := range event.Values {
		effects.Take = append(effects.Take, messageRef{event.Name, event.Seq + uint64(i)})
		switch value, err := w.compactValue(raw); {
		case err != nil:
			e.queueEntry(e.quarantined(entry, raw, err), appendOptions{})
			problems = append(problems, err)
		case len(value) == 0:
			values = append(values, []byte("null"))
		default:
			values = append(values, value)
		}
	}
	entry.All = true
	entry.value = slices.Concat([]byte("["), bytes.Join(values, []byte(",")), []byte("]"))
	w.outcome = e.queueEntry(&entry, effects)
	e.closeWait(w)
	for _, err := range problems {
		e.warnf("a message for %q is quarantined, and step %q leaves it out: %w", event.Name, w.Name, err)
	}
}
