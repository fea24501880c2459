package worker

import (
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

const hdrHeld = "X-Holdfast-Held"

// HoldTenant is like [RetryAfter], and also keeps the other jobs of this job's tenant from starting for delay, but for at
// most an hour. Jobs without a tenant count as one tenant.
// If delay is not positive, the hold lasts one second, and the job backs off.
//
// The run uses no attempt, and the job's own wait doubles with each such run, up to five minutes. The job dies once it has
// been held for three days, and at least as often as it has attempts.
// If err is a [Snooze], there is no such bound. See also [UseAttempt].
func HoldTenant(err error, delay time.Duration) error { return loop.Hold(err, "tenant", delay) }

// HoldLimit is like [HoldTenant], for the jobs of all tenants that have this job's value under the limit of its task. If the
// task has no limit, it is HoldTenant.
func HoldLimit(err error, delay time.Duration) error { return loop.Hold(err, "limit", delay) }

// HoldQueue is like [HoldTenant], for all jobs of the worker's consumer.
func HoldQueue(err error, delay time.Duration) error { return loop.Hold(err, "queue", delay) }

// HoldJob is like [HoldTenant], but keeps no other job from starting. HoldJob(nil, delay) is nil.
func HoldJob(err error, delay time.Duration) error { return loop.HoldJob(err, delay) }

// UseAttempt marks the error of [HoldTenant] or [HoldQueue], so that its run uses an attempt. UseAttempt(nil) is nil.
func UseAttempt(err error) error { return loop.UseAttempt(err) }
