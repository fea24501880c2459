package worker

import (
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const hdrHeld = "X-Holdfast-Held"

// HoldTenant is like [RetryAfter], and also keeps the other jobs of this job's tenant from starting for delay, but for at
// most an hour. Jobs without a tenant count as one tenant.
// If delay is not positive, the hold lasts one second, and the job backs off.
//
// The run uses no attempt. The job dies once it has been held for three days, and at least as often as it has attempts.
// If err is a [Snooze], there is no such bound. See also [UseAttempt].
func HoldTenant(err error, delay time.Duration) error { return withHold(err, "tenant", delay) }

// HoldQueue is like [HoldTenant], for all jobs of the worker's consumer.
func HoldQueue(err error, delay time.Duration) error { return withHold(err, "queue", delay) }

// UseAttempt marks the error of [HoldTenant] or [HoldQueue], so that its run uses an attempt. UseAttempt(nil) is nil.
func UseAttempt(err error) error {
	if err == nil {
		return nil
	}
	return attemptUsedError{err}
}

type attemptUsedError struct{ error }

func (e attemptUsedError) Unwrap() error { return e.error }

// isHeld reports whether a failed run uses no attempt.
func isHeld(err error) bool {
	_, holds := errors.AsType[holdError](err)
	_, usesAttempt := errors.AsType[attemptUsedError](err)
	return holds && !usesAttempt
}

func withHold(err error, scope string, delay time.Duration) error {
	if err == nil {
		return nil
	}
	if delay <= 0 {
		return holdError{err, scope + " 1s"}
	}
	return holdError{RetryAfter(err, delay), scope + " " + min(delay, jsapi.MaxJobDelay).String()}
}

type holdError struct {
	error

	header string
}

func (e holdError) Unwrap() error { return e.error }
