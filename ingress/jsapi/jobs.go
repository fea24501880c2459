package jsapi

import (
	"strconv"
	"strings"
	"time"
)

// Stream metadata of job queues and dead-letter streams. Requests may spell the keys in any case. They are stored in
// lower case and take effect only in that form, because version 0.1.0 stored other spellings without a meaning.
const (
	MetaJobs          = "holdfast.jobs"
	MetaKeyFrom       = "holdfast.key_from"
	MetaTenantToken   = "holdfast.tenant_token"
	MetaMaxPriority   = "holdfast.max_priority"
	MetaDeadLetter    = "holdfast.dead_letter"
	MetaDeadLetterFor = "holdfast.dead_letter_for"
	MetaKeyPriority   = "holdfast.key_priority"
)

// Consumer metadata on a job queue.
const (
	MetaRetryBase        = "holdfast.retry_base"
	MetaRetryMax         = "holdfast.retry_max"
	MetaTenantMaxRunning = "holdfast.tenant_max_running"
	MetaRate             = "holdfast.rate"
)

// Limits and defaults of jobs.
const (
	// MaxJobDelay is the longest delay of a job or of a retry: 366 days.
	MaxJobDelay = 8784 * time.Hour
	// DefaultJobPriority is the priority of a job that names none.
	DefaultJobPriority = 4
	// MaxJobPriority is the highest priority.
	MaxJobPriority = 9

	defaultRetryBase = time.Second
	defaultRetryMax  = time.Hour
	maxTenantToken   = 16
	maxJobCount      = 1_000_000 // of a rate, and of a tenant's running jobs
	maxRatePeriod    = 24 * time.Hour
)

// JobQueue holds the settings of a job queue.
type JobQueue struct {
	// KeyFromSubject makes a job's subject its key.
	KeyFromSubject bool
	// TenantToken is the subject token that is the tenant, counted from 1. With 0, a header names the tenant.
	TenantToken int
	// MaxPriority is the highest priority that a job may have.
	MaxPriority int
	// DeadLetter is the name of the dead-letter stream, if one is set.
	DeadLetter string
	// KeyPriority makes the first job of a key run at the highest priority that waits behind it.
	KeyPriority bool
}

// IsJobQueue reports whether a validated configuration is that of a job queue.
func (c *StreamConfig) IsJobQueue() bool { return c.Metadata[MetaJobs] == "true" }

// JobQueue returns the settings of a validated job queue, or nil for any other stream.
func (c *StreamConfig) JobQueue() *JobQueue {
	if !c.IsJobQueue() {
		return nil
	}
	q := &JobQueue{
		KeyFromSubject: c.Metadata[MetaKeyFrom] != "", MaxPriority: MaxJobPriority, DeadLetter: c.Metadata[MetaDeadLetter],
		KeyPriority: c.Metadata[MetaKeyPriority] == "true",
	}
	q.TenantToken, _ = parseCount(c.Metadata[MetaTenantToken], 1, maxTenantToken)
	if n, ok := parseCount(c.Metadata[MetaMaxPriority], DefaultJobPriority, MaxJobPriority); ok {
		q.MaxPriority = n
	}
	return q
}

// FromSubject returns the tenant and the key of a job on a subject. Each is empty if the queue takes it from a header.
func (q *JobQueue) FromSubject(subject string) (tenant, key string) {
	if q.TenantToken > 0 {
		tenant = Token(subject, q.TenantToken-1)
	}
	if q.KeyFromSubject {
		key = subject
	}
	return tenant, key
}

// DeadLetterFor returns the name of the job queue whose dead letters the stream takes, or "" for any other stream.
func (c *StreamConfig) DeadLetterFor() string { return c.Metadata[MetaDeadLetterFor] }

// JobConsumer holds the settings of a job queue's consumer.
type JobConsumer struct {
	// RetryBase is the longest wait after the first failure. It doubles with each failure, up to RetryMax.
	RetryBase, RetryMax time.Duration
	// TenantMaxRunning caps the leases of one tenant; 0 is no cap.
	TenantMaxRunning int
	// RateCount deliveries are allowed per RatePeriod; 0 is no limit.
	RateCount  int
	RatePeriod time.Duration
	// TenantRateCount deliveries are allowed to each tenant per TenantRatePeriod; 0 is no limit.
	TenantRateCount  int
	TenantRatePeriod time.Duration
}

// JobConsumer returns the settings of a validated consumer, with defaults for those that it does not name.
func (c *ConsumerConfig) JobConsumer() JobConsumer {
	j := JobConsumer{RetryMax: defaultRetryMax}
	if d, ok := parseSpan(c.Metadata[MetaRetryMax], 0, MaxJobDelay); ok {
		j.RetryMax = d
	}
	j.RetryBase = min(defaultRetryBase, j.RetryMax)
	if d, ok := parseSpan(c.Metadata[MetaRetryBase], 0, j.RetryMax); ok {
		j.RetryBase = d
	}
	j.TenantMaxRunning, _ = parseCount(c.Metadata[MetaTenantMaxRunning], 1, maxJobCount)
	j.RateCount, j.RatePeriod = parseRate(c.Metadata[MetaRate])
	j.TenantRateCount, j.TenantRatePeriod = parseRate(c.Metadata[MetaTenantRate])
	return j
}

// JobCounts are the jobs of one consumer by state.
type JobCounts struct {
	Blocked uint64 `json:"blocked"`
	Delayed uint64 `json:"delayed"`
	Ready   uint64 `json:"ready"`
	Running uint64 `json:"running"`
	Dead    uint64 `json:"dead"`
	// Waiting counts the jobs that wait for batches. One that is also behind another job of its key counts as Blocked.
	Waiting uint64 `json:"waiting,omitempty"`
	// DeadWaitingFor says why the dead jobs are still in the queue.
	DeadWaitingFor string `json:"dead_waiting_for,omitempty"`
	// Warnings describe problems that the consumer has had recently, each with its remedy.
	Warnings Warnings `json:"warnings,omitempty"`
}

func parseCount(s string, lowest, highest int) (int, bool) {
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil || int(n) < lowest || int(n) > highest {
		return 0, false
	}
	return int(n), true
}

func parseSpan(s string, shortest, longest time.Duration) (time.Duration, bool) {
	d, err := ParseDuration(s)
	if err != nil || d < shortest || d > longest {
		return 0, false
	}
	return d, true
}

// parseRate reads count/period. It returns zeros for an invalid rate.
func parseRate(s string) (int, time.Duration) {
	before, after, _ := strings.Cut(s, "/")
	count, countOK := parseCount(before, 1, maxJobCount)
	period, periodOK := parsePeriod(after)
	if !countOK || !periodOK {
		return 0, 0
	}
	return count, period
}
