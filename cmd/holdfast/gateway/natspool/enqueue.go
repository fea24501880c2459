package natspool

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// electionTime is how long an unknown subject may lack responders before its queue counts as missing.
const electionTime = 3 * time.Second

var errUnserved = errors.New("no queue takes the subject")

// Job is a job to enqueue. The caller has checked the syntax of its names and headers.
type Job struct {
	Queue, Task, Tenant string
	// TenantToken is the position of the tenant in the subject, if the caller has stated it.
	TenantToken int
	// Headers are lines that end in CRLF. They include the tenant.
	Headers string
	Payload []byte
}

// Enqueue stores a job once, and declares its queue if necessary.
func (s *Session) Enqueue(job *Job) transport.Job {
	began, deadline := time.Now(), s.newDeadline()
	for delay := firstPause; ; delay = min(2*delay, maxPause) {
		facts, err := s.factsOf(job.Queue)
		if err != nil {
			return transport.Job{Err: err}
		}
		to, err := facts.destinationOf(job)
		if err != nil {
			s.forgetFacts(job.Queue)
			return transport.Job{Err: err}
		}
		to.Timeout = time.Until(deadline)
		outcome := s.publish(to, job)
		switch {
		case outcome.Err == nil:
			facts.hasStored.Store(true)
			return outcome
		case !errors.Is(outcome.Err, errUnserved):
			return outcome
		}
		outcome.Err = s.explainUnserved(facts, to, outcome.Err, time.Since(began))
		if !IsTemporary(outcome.Err) || time.Until(deadline) < delay+firstPause || !transport.Sleep(s.ctx, delay) {
			return outcome
		}
	}
}

// explainUnserved returns the error for a job that has reached no queue after a wait. To a user who may only publish, a
// queue without a leader looks like a missing one. If the queue has confirmed a job, the error is therefore temporary,
// because senders do not repeat a request after 404.
func (s *Session) explainUnserved(facts *queueFacts, to transport.Call, cause error, waited time.Duration) error {
	if errors.Is(cause, transport.ErrQueueDeleted) {
		facts.hasStored.Store(false)
	}
	switch {
	case !facts.assumed:
		s.forgetFacts(to.Queue)
		return errNoResponders
	case facts.hasStored.Load():
		return fmt.Errorf("%w, so the queue has no leader or was deleted; with the permission to read the queue's "+
			"info, this user would get 404 for a deleted queue", errNoResponders)
	case waited < min(electionTime, s.config.Connection.Timeout/2):
		return errNoResponders
	}
	return fmt.Errorf(`%w: nothing takes the subject %s; start a worker or run "holdfast queue add", `+
		`and send Holdfast-Tenant-Token if the queue has a tenant token`, ErrNoQueue, to.Subject)
}

func (s *Session) publish(to transport.Call, job *Job) transport.Job {
	jobs := []transport.Job{{Headers: []byte(job.Headers), Payload: job.Payload}}
	s.publisher.Publish(s.ctx, to, jobs)
	outcome := jobs[0]
	if err := outcome.Err; transport.MayBeStored(err) {
		outcome.Err = unconfirmed(s.explain(err, to.Subject))
	} else if err != nil {
		outcome.Err = s.explain(err, to.Subject)
	}
	return outcome
}

// reportUnserved ends a message that has reached no queue, so that Enqueue looks the queue up again.
//
//nolint:revive // the signature of FindQueue
func reportUnserved(_ context.Context, _, _ string, mayBeStored bool) error {
	if mayBeStored { // only a repeat of the same message is recognized
		return nil
	}
	return errUnserved
}
