package holdfast

import (
	"errors"
	"time"
)

const (
	hdrHold = "X-Holdfast-Hold"

	scopeTenant = "tenant"
	scopeQueue  = "queue"
)

// HoldTenant is like [RetryAfter], and also keeps the other jobs of this job's tenant from starting for delay, but for at
// most an hour. It works inside a step and in a last attempt too. Jobs without a tenant count as one tenant. It needs
// Holdfast 0.7.0.
func HoldTenant(err error, delay time.Duration) error { return withHold(err, scopeTenant, delay) }

// HoldQueue is like [HoldTenant], for all jobs of the queue, or of the worker's service.
func HoldQueue(err error, delay time.Duration) error { return withHold(err, scopeQueue, delay) }

func withHold(err error, scope string, delay time.Duration) error {
	if err == nil {
		return nil
	}
	return holdError{RetryAfter(err, delay), scope + " " + formatDelay(delay)}
}

type holdError struct {
	error

	header string
}

func (e holdError) Unwrap() error { return e.error }

var errNoHolds = errors.New("a hold is ignored, so other jobs keep starting; holds need Holdfast 0.7.0 on every node")

// sendHold stores the hold that an error asks for, if any. A hold has a reply of its own, because the pull for the job's
// slot could overtake the outcome.
func (j *Job) sendHold(err error) {
	if err == nil || j.ended.Load() {
		return
	}
	hold, found := findHold(err)
	if !found {
		return
	}
	if j.lacksHolds {
		jobHost{j}.warn(adviceError{errNoHolds, "holds"})
	}
	answered := make(chan string, 1)
	j.sendReply("+WPI", headers{{hdrHold, hold.header}}, func(r *reply) { answered <- r.answer })
	if answer := <-answered; answer != "" && answer != answerLeaseLost && answer != answerCancelled {
		j.owner.warn(j, errors.New("a hold was not stored: "+answer))
	}
}

// findHold survives an error that is a nil pointer, whose Unwrap may panic. A handler may ignore such an error of a step.
func findHold(err error) (hold holdError, found bool) {
	_ = catchPanic(func() error {
		found = errors.As(err, &hold)
		return nil
	})
	return hold, found
}
