package holdfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// An askChange is an item of the option "asks" of an append.
type askChange struct {
	ID      string   `json:"id"`
	State   string   `json:"state"`
	Accepts []string `json:"accepts,omitempty"`
}

// The states of an askChange.
const (
	askOpen     = "open"
	askRejected = "rejected"
	askAnswered = "answered"
	askClosed   = "closed"
)

// Ask opens a question that takes one answer, and waits for that like [WaitFor]. Use it for every approval: a second answer,
// or one that comes after the timeout, is told so, and never reaches another ask.
//
// The question is any value of up to 8 KiB as JSON, which [Client.Asks] lists. Unless it is nil, notify runs as the step
// "<name>:notify" once the ask is open, for example to mail an [OpenAsk.Link]. An answer or the timeout ends the retries
// of that step.
//
// The server rejects an answer whose kind of JSON does not fit T. Any other answer that does not decode is quarantined in
// the job's timeline; the ask then takes another, and notify runs again.
//
// The ask also closes if the handler cancels ctx, if notify fails for good, and if the job restarts or ends.
//
//nolint:revive // argument-limit: every ask needs them all.
func Ask[T any](
	ctx context.Context, job *Job, name string, question any, timeout time.Duration, notify func(*OpenAsk) error,
) (answer T, answered bool, err error) {
	if job.engine == nil {
		return answer, false, job.refuseCall("Ask")
	}
	var saved *savedCall
	accepts := acceptedKinds(reflect.TypeFor[T]())
	err = job.engine.runCall(ctx, name, kindAsk, func(c *durableCall) (err error) {
		if c.saved().State == "" {
			err = c.openAsk(job, question, timeout, reflect.TypeFor[T]())
		}
		saved = c.saved()
		return err
	})
	for announced, ended := "", false; err == nil && !ended; {
		wait := &openWait{waitSpec: waitSpec{Name: name, Ask: saved.Ask}, kind: kindAsk}
		wait.check, wait.accepts = checkDecodes[T], accepts
		if step := saved.notifyStep; notify != nil && !saved.isOutcome() && step != announced {
			announced = step
			err = job.announceAsk(ctx, saved, wait, notify)
		} else {
			job.engine.releaseName(name)
			answer, err = awaitAsk[T](ctx, job.engine, saved, wait)
			ended = saved.isOutcome()
			answered = err == nil && saved.State == stepDone
		}
	}
	if err != nil && saved != nil && !errors.Is(err, ErrSuspended) {
		job.engine.closeAsk(saved.Ask)
	}
	return answer, answered, err
}

// openAsk saves a new ask, which then takes an answer.
func (c *durableCall) openAsk(job *Job, question any, timeout time.Duration, answer reflect.Type) error {
	if timeout > wire.MaxDelay && timeout != Forever {
		return errLongWait(c.name, timeout)
	}
	id := fmt.Sprintf("%d-%s", job.Seq, rand.Text())
	entry := &journalEntry{Kind: kindAsk, Name: c.name, State: stepWaiting, Ask: id, MS: toMillis(timeout)}
	entry.Accepts, entry.Shape = acceptedKinds(answer), answerShape(answer)
	c.withoutLock(func() { entry.value = job.encodeWork("the question of "+c.name, question) })
	if isLost(entry.value) {
		return permanentf("the question of %q cannot be saved: %s", c.name, causeOfLoss(entry.value))
	}
	return c.awaitSave(c.queueEntry(entry, appendOptions{Asks: []askChange{{ID: id, State: askOpen}}}))
}

func (j *Job) describeAsk(saved *savedCall) *OpenAsk {
	ask := &OpenAsk{
		ID: saved.Ask, Name: saved.Name, Question: json.RawMessage(string(saved.value)), Asked: time.UnixMilli(saved.time),
		Queue: j.Queue, Task: j.Task, Seq: j.Seq, Tenant: j.Tenant, client: j.client,
	}
	if saved.Until != 0 {
		ask.Deadline = time.UnixMilli(saved.Until)
	}
	return ask
}

// errAskEnded ends the step that announces an ask, once an answer or the timeout is saved.
var errAskEnded = errors.New("the ask needs no notification any more")

// announceAsk runs notify as a step, until that has an outcome or the ask's wait has an event. It then updates saved.
func (j *Job) announceAsk(ctx context.Context, saved *savedCall, wait *openWait, notify func(*OpenAsk) error) error {
	step := saved.notifyStep
	run := func() (any, error) {
		return callInScope(j, step, func() (any, error) { return nil, notify(j.describeAsk(saved)) })
	}
	return j.engine.runCall(ctx, step, kindStep, func(c *durableCall) (err error) {
		c.ask = wait
		for err == nil && !c.saved().isOutcome() {
			err = c.tryStep(retryPolicy{}, j.encodeWork, run)
		}
		if !errors.Is(err, errAskEnded) {
			return err
		}
		*saved = c.journal.calls[saved.Name]
		return nil
	})
}

// pollAsk returns errAskEnded if the ask that a step announces has an event, and saves that. If the step has
// failed for good, only an answer counts, and the server stores none from then on. state is the step's.
func (c *durableCall) pollAsk(state string) error {
	if c.ask == nil {
		return nil
	}
	spec := c.describeWait(c.ask)
	if state == stepFailed {
		spec.Until, spec.Timeout = 0, toMillis(0)
	}
	answer, err := c.sendWithinQuota(c.host.request, "+AWAIT "+toJSON(awaitRequest{Waits: []waitSpec{spec}}))
	found, invalid := decode[awaitAnswer]([]byte(strings.TrimPrefix(answer, answerEvents)))
	switch {
	case err != nil || invalid != nil:
		return cmp.Or(err, errForAnswer("a wait", answer))
	case len(found.Events) == 0 || (state == stepFailed && found.Events[0].Type == eventTimeout):
		return nil
	}
	c.takeEvent(c.ask, found.Events[0])
	return cmp.Or(c.awaitSave(c.ask.outcome), errAskEnded)
}

// releaseName lets the second part of a call, or its repeat, use its name again.
func (e *engine) releaseName(name string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.entered, name)
}

// awaitAsk blocks until an ask that has been saved has an outcome, or has quarantined an answer. It then updates saved.
func awaitAsk[T any](ctx context.Context, e *engine, saved *savedCall, wait *openWait) (answer T, err error) {
	err = e.runCall(ctx, saved.Name, kindAsk, func(c *durableCall) (err error) {
		if !c.saved().isOutcome() {
			err = c.awaitEvent(wait, nil)
		}
		if err != nil {
			return err
		}
		*saved = *c.saved()
		if saved.State == stepDone {
			answer, err = stepValue[T](saved.Name, saved.value)
		}
		return asUnreadable(err)
	})
	return answer, err
}

// closeAsk closes an ask that the handler no longer waits for. That needs no entry: the server opens the ask again if a
// later run is suspended on it.
func (e *engine) closeAsk(id string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if id != "" && e.haltCause == nil {
		e.closing = append(e.closing, askChange{ID: id, State: askClosed})
		e.changed.Broadcast()
	}
}
