package holdfast

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// An Option sets a property of a job. Those given to [NewTask] are defaults, which those of an enqueue override.
type Option interface{ apply(job *Request) }

type optionFunc func(*Request)

func (f optionFunc) apply(job *Request) { f(job) }

func (h header) apply(job *Request) { job.SetHeader(h.name, h.value) }

func (h headers) apply(job *Request) {
	for _, entry := range h {
		entry.apply(job)
	}
}

// A Priority is an [Option] from 0 to 9. The ready job with the highest one runs first.
type Priority int

// The named priorities. PriorityNormal is the default.
const (
	PriorityLow    Priority = 1
	PriorityNormal Priority = 4
	PriorityHigh   Priority = 7
	PriorityUrgent Priority = 9
)

func (p Priority) apply(job *Request) {
	if p < 0 || p > PriorityUrgent {
		job.err = invalidf("the priority %d is not between 0 and 9", p)
	}
	job.SetHeader(hdrPriority, strconv.Itoa(int(p)))
}

// Forever is a [Delay] that only [Ref.RunNow] ends, or a timeout of [WaitFor] that never expires.
const Forever time.Duration = math.MaxInt64

func formatWait(d time.Duration) string {
	if d == Forever {
		return "forever"
	}
	return max(d, 0).String()
}

// ID names a job within its tenant, for [Task.ByID]. Until the history's age has passed after the job's end, by default a
// day, another job with that ID is a duplicate and is not stored. One of another task gets [ErrIDTaken].
func ID(id string) Option { return header{hdrID, id} }

// ReuseID lets the job take the [ID] of a dead or cancelled job.
func ReuseID() Option { return header{hdrReuseID, "true"} }

// Delay runs the job no sooner than d from now.
func Delay(d time.Duration) Option {
	return optionFunc(func(job *Request) { job.headers = job.headers.without(hdrDeliverAt).with(hdrDelay, formatWait(d)) })
}

// At runs the job no sooner than t.
func At(t time.Time) Option {
	return optionFunc(func(job *Request) {
		job.headers = job.headers.without(hdrDelay).with(hdrDeliverAt, t.UTC().Format(time.RFC3339Nano))
	})
}

// Key runs the job after all earlier jobs with the same tenant and key have ended, and never beside one of them.
func Key(key string) Option { return header{hdrKey, key} }

// Unique makes the job a duplicate while another job of its task and tenant has that name and has not ended.
func Unique(name string) Option { return header{hdrUnique, name} }

// Debounce replaces the waiting job of the same task, tenant and name, and runs after delay unless it is replaced in
// turn. If longest is not 0, the last job runs at most that long after the first was enqueued.
func Debounce(name string, delay, longest time.Duration) Option {
	return optionFunc(func(job *Request) {
		Delay(delay).apply(job)
		job.headers = job.headers.with(hdrUnique, name).with(hdrReplace, "true").without(hdrMaxDelay)
		if longest != 0 {
			job.SetHeader(hdrMaxDelay, longest.String())
		}
	})
}

// Tenant says whose job this is. Tenants share the workers fairly, and each has its own IDs, keys and batches.
func Tenant(name string) Option { return header{hdrTenant, name} }

// MaxAttempts replaces the queue's limit of attempts, which on a new queue lasts about three days.
func MaxAttempts(n int) Option { return header{hdrMaxAttempts, strconv.Itoa(n)} }

// Backoff replaces the queue's pauses between attempts. They double from base up to longest, which may be 0 to keep the
// queue's.
func Backoff(base, longest time.Duration) Option {
	if longest == 0 {
		return header{hdrBackoff, base.String()}
	}
	return header{hdrBackoff, base.String() + "," + longest.String()}
}

// Timeout limits each run of the job, to a second or more. The default is an hour. In [StepContext], it limits each try.
func Timeout(d time.Duration) Option { return header{hdrTimeout, d.String()} }

// TTL cancels the job if it has not ended d after it was enqueued.
func TTL(d time.Duration) Option { return header{hdrTTL, d.String()} }

// Batch makes the job a member of up to 4 batches, for which other jobs can wait with [After]. [Task.FanOut] and [Map]
// need neither option.
func Batch(names ...string) Option { return batchOption(hdrBatch, names) }

// After runs the job when all members of up to 16 batches have ended. It closes them, so enqueue the members first.
func After(names ...string) Option { return batchOption(hdrAfter, names) }

func batchOption(name string, names []string) Option {
	return optionFunc(func(job *Request) {
		for _, batch := range names {
			if !isWord(batch, ",") {
				job.err = invalidf("the batch name %.100q is empty, or has a space, a comma or a control character", batch)
			}
		}
		job.headers = job.headers.without(name)
		if len(names) > 0 {
			job.SetHeader(name, strings.Join(names, ","))
		}
	})
}

// RunOnFailure runs a job that waits for others even if one of them is dead or cancelled. By default it dies too.
func RunOnFailure() Option { return header{hdrOnFailure, "run"} }

// Header sets a header of the application's, which the handler reads with [Job.Header].
func Header(name, value string) Option { return header{name, value} }
