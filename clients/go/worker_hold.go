package holdfast

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	hdrHold = "X-Holdfast-Hold"

	scopeTenant = "tenant"
	scopeQueue  = "queue"

	// defaultHold is the length of a hold without a positive delay.
	defaultHold = time.Second
)

// HoldTenant is like [RetryAfter], and also keeps the other jobs of this job's tenant from starting for delay, but for at
// most an hour. It works inside a step and in a last attempt too. Jobs without a tenant count as one tenant. If delay
// is not positive, the hold lasts one second, and the job waits for its usual backoff.
func HoldTenant(err error, delay time.Duration) error { return withHold(err, scopeTenant, delay) }

// HoldQueue is like [HoldTenant], for all jobs of the queue, or of the worker's service.
func HoldQueue(err error, delay time.Duration) error { return withHold(err, scopeQueue, delay) }

func withHold(err error, scope string, delay time.Duration) error {
	if err == nil {
		return nil
	}
	if delay <= 0 {
		return holdError{err, scope + " " + formatDelay(defaultHold)}
	}
	return holdError{RetryAfter(err, delay), scope + " " + formatDelay(delay)}
}

// UseNoAttempt marks the error of [HoldTenant] or [HoldQueue], so that its job uses no attempt, and a step uses no try.
// An upstream's limit then never kills the job. UseNoAttempt(nil) is nil.
func UseNoAttempt(err error) error {
	if err == nil {
		return nil
	}
	return noAttemptError{err}
}

// ParseRetryAfter returns the delay in the value of the HTTP header Retry-After, which has seconds or an HTTP date. It
// returns 0 if the value is empty, invalid or in the past.
func ParseRetryAfter(value string) time.Duration {
	value = strings.TrimSpace(value)
	if seconds, err := strconv.ParseFloat(value, 64); err == nil && seconds > 0 {
		return time.Duration(min(seconds, maxDelay.Seconds()) * float64(time.Second))
	}
	date, _ := http.ParseTime(value) // an invalid value gives the zero time
	return max(time.Until(date), 0)
}

type noAttemptError struct{ error }

func (e noAttemptError) Unwrap() error { return e.error }

func usesNoAttempt(err error) bool {
	return errors.As(err, new(noAttemptError)) && !errors.As(err, new(permanentError))
}

// postpone sends the outcome for a retry that uses no attempt. The server stores no error for it, so the worker logs the
// first one.
func (j *Job) postpone(err error) {
	const problem = "a job is retried without using an attempt, which is logged only once"
	jobHost{j}.warn(adviceError{fmt.Errorf("%s: %w", problem, err), "no attempt"})
	delay := defaultHold
	if retry := (retryError{}); errors.As(err, &retry) && retry.delay > 0 {
		delay = retry.delay
	}
	j.sendReply("+SNOOZE "+formatDelay(delay), nil, j.checkOutcome)
}

const holdAdvice = "This hold has used the last attempt. With holdfast.UseNoAttempt, a hold uses none."

// warnOfLastHold logs holdAdvice if the error of a last attempt has a hold. Programs compare the stored error, so that
// stays as it is.
func (j *Job) warnOfLastHold(err error) {
	if _, found := findHold(err); found {
		jobHost{j}.warn(adviceError{fmt.Errorf("a job is dead. %s", holdAdvice), "last hold"})
	}
}

// withHoldAdvice adds a line to the report of a step's last try, if its error has a hold.
func withHoldAdvice(text string, err error) string {
	const advice = "\n" + holdAdvice
	if _, found := findHold(err); !found {
		return text
	}
	return cutText(text, maxErrorText-len(advice)) + advice
}

type holdError struct {
	error

	header string
}

func (e holdError) Unwrap() error { return e.error }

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
