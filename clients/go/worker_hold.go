package holdfast

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const (
	hdrHeld = "X-Holdfast-Held"

	scopeTenant = "tenant"
	scopeQueue  = "queue"
	scopeLimit  = "limit"

	// defaultHold is the length of a hold without a positive delay.
	defaultHold = time.Second
	// maxHeldTime is how long a job or a step may be held.
	maxHeldTime = 72 * time.Hour
	// maxHeldWait bounds how far the delay of a hold doubles for its job or step.
	maxHeldWait = 5 * time.Minute
	// After quickHolds, each hold of a step adds a second to its shortest pause, so that maxHeldTime fits into a journal.
	quickHolds = 100
)

// HoldTenant is like [RetryAfter], and also keeps the other jobs of this job's tenant from starting for delay, but for at
// most an hour. It works inside a step and in a last attempt too. Jobs without a tenant count as one tenant. If delay
// is not positive, the hold lasts one second, and the job backs off.
//
// A hold uses no attempt, and in a step no try. The longest wait of the job or step doubles with each of its holds, up to
// five minutes. It fails for good once it has been held for three days, and at least as often as it has attempts.
// [UseAttempt] changes that.
func HoldTenant(err error, delay time.Duration) error { return loop.Hold(err, scopeTenant, delay) }

// HoldQueue is like [HoldTenant], for all jobs of the queue, or of the worker's service.
func HoldQueue(err error, delay time.Duration) error { return loop.Hold(err, scopeQueue, delay) }

// HoldLimit is like [HoldTenant], for the jobs of all tenants that share this job's allowance under a [Queue.Limit]. If the
// task has no limit, it holds the tenant.
func HoldLimit(err error, delay time.Duration) error { return loop.Hold(err, scopeLimit, delay) }

// UseAttempt marks the error of [HoldTenant], [HoldLimit] or [HoldQueue], so that its job uses an attempt, and a step uses
// a try. UseAttempt(nil) is nil.
func UseAttempt(err error) error { return loop.UseAttempt(err) }

// ParseRetryAfter returns the delay in the value of the HTTP header Retry-After, which has seconds or an HTTP date. It
// returns a second for a date that has passed within the last minute, as in the reply of a slow call. It returns 0 if the
// value is empty, invalid or an earlier date.
func ParseRetryAfter(value string) time.Duration {
	value = strings.TrimSpace(value)
	if seconds, err := strconv.ParseFloat(value, 64); err == nil && seconds > 0 {
		return time.Duration(min(seconds, wire.MaxDelay.Seconds()) * float64(time.Second))
	}
	date, _ := http.ParseTime(value) // an invalid value gives the zero time
	left := time.Until(date)
	if left <= 0 && left > -time.Minute {
		return defaultHold
	}
	return max(left, 0)
}

// isHeld reports whether an error is a hold that uses no attempt.
func isHeld(err error) bool {
	_, found := findHold(err)
	return found && loop.SparesAttempt(err)
}

// heldWait returns the wait of a step after its nth hold, which has asked for a delay. It is random, so that steps which
// were turned away together do not return together.
func heldWait(delay time.Duration, holds int) time.Duration {
	shortest, longest := longestHeldWait(delay, max(holds-1, 1)), longestHeldWait(delay, holds)
	return shortest + rand.N(longest-shortest+1) //nolint:gosec // jitter
}

func longestHeldWait(delay time.Duration, holds int) time.Duration {
	if doublings := holds - 1; delay <= maxHeldWait>>doublings {
		return delay << doublings
	}
	return max(delay, maxHeldWait)
}

// countHold adds a held try to a step's entry, given the step's previous entry. It reports whether that was the last one.
func (e *journalEntry) countHold(previous *savedCall, attempts int) (isLast bool) {
	e.Tries--
	e.Held++
	heldLongEnough := e.HeldSince != 0 && fromMillis(previous.Until-e.HeldSince) >= maxHeldTime
	return heldLongEnough && attempts > 0 && e.Held >= attempts
}

// firstHold returns the server's time of a step's first hold, or 0.
func (c *savedCall) firstHold() int64 {
	if c.HeldSince != 0 || c.Held == 0 || c.MS == nil {
		return c.HeldSince
	}
	return c.Until - *c.MS
}

// sendHold stores the hold that an error asks for, if any.
func (j *Job) sendHold(err error) {
	if err == nil || j.lease.Ended.Load() {
		return
	}
	if hold, found := findHold(err); found {
		if err := j.lease.SendHold(hold.Header); err != nil {
			j.owner.warn(j, err)
		}
	}
}

// findHold survives an error that is a nil pointer, whose Unwrap may panic. A handler may ignore such an error of a step.
func findHold(err error) (hold loop.HoldError, found bool) {
	_ = catchPanic(func() error {
		found = errors.As(err, &hold)
		return nil
	})
	return hold, found
}
