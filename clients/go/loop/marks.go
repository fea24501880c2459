package loop

import (
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// These errors mark what becomes of a failed job. The packages holdfast and worker export and document their functions.
type (
	// A PermanentError is not retried.
	PermanentError struct{ error }
	// A RetryError is retried after its Delay.
	RetryError struct {
		error

		Delay time.Duration
	}
	// A HoldError also holds other jobs. Header is the argument of [Lease.SendHold].
	HoldError struct {
		error

		Header string
	}
	// An AttemptUsedError has a hold that uses an attempt.
	AttemptUsedError struct{ error }
)

func (e PermanentError) Unwrap() error   { return e.error }
func (e RetryError) Unwrap() error       { return e.error }
func (e HoldError) Unwrap() error        { return e.error }
func (e AttemptUsedError) Unwrap() error { return e.error }

// Permanent returns a [PermanentError], or nil for nil.
func Permanent(err error) error { return unlessNil(err, PermanentError{err}) }

// RetryAfter returns a [RetryError] whose delay the server accepts, or nil for nil.
func RetryAfter(err error, delay time.Duration) error {
	return unlessNil(err, RetryError{err, min(max(delay, 0), wire.MaxDelay)})
}

// Hold returns a [HoldError] for the scope "tenant", "limit" or "queue", or nil for nil. Without a positive delay, the
// hold lasts a second, and the job backs off.
func Hold(err error, scope string, delay time.Duration) error {
	if delay <= 0 {
		return unlessNil(err, HoldError{err, scope + " 1s"})
	}
	return unlessNil(err, HoldError{RetryAfter(err, delay), scope + " " + min(delay, wire.MaxDelay).String()})
}

// HoldJob returns a [HoldError] without a header, which delays only its job, or nil for nil.
func HoldJob(err error, delay time.Duration) error {
	return unlessNil(err, HoldError{error: RetryAfter(err, delay)})
}

// UseAttempt returns an [AttemptUsedError], or nil for nil.
func UseAttempt(err error) error { return unlessNil(err, AttemptUsedError{err}) }

// SparesAttempt reports whether the error of a hold uses no attempt.
func SparesAttempt(hold error) bool {
	return !errors.As(hold, new(AttemptUsedError)) && !errors.As(hold, new(PermanentError))
}

func unlessNil(err, marked error) error {
	if err == nil {
		return nil
	}
	return marked
}
