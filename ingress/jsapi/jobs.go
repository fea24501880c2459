package jsapi

import (
	"cmp"
	"time"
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
	return &JobQueue{
		KeyFromSubject: c.Metadata[MetaKeyFrom] != "", TenantToken: readSetting(c.Metadata, MetaTenantToken).count,
		MaxPriority: cmp.Or(readSetting(c.Metadata, MetaMaxPriority).count, MaxJobPriority),
		DeadLetter:  c.Metadata[MetaDeadLetter], KeyPriority: c.Metadata[MetaKeyPriority] == "true",
	}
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

// History returns the name of a validated job queue's history stream, or "" if it has none.
func (c *StreamConfig) History() string { return c.Metadata[MetaHistory] }

// HistoryFor returns the name of the job queue whose records the stream takes, or "" for any other stream.
func (c *StreamConfig) HistoryFor() string { return c.Metadata[MetaHistoryFor] }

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
	all, tenant := readSetting(c.Metadata, MetaRate), readSetting(c.Metadata, MetaTenantRate)
	j := JobConsumer{
		RetryMax: defaultRetryMax, TenantMaxRunning: readSetting(c.Metadata, MetaTenantMaxRunning).count,
		RateCount: all.count, RatePeriod: all.duration, TenantRateCount: tenant.count, TenantRatePeriod: tenant.duration,
	}
	if v := readSetting(c.Metadata, MetaRetryMax); v.stored != "" {
		j.RetryMax = v.duration
	}
	j.RetryBase = min(defaultRetryBase, j.RetryMax)
	if v := readSetting(c.Metadata, MetaRetryBase); v.stored != "" && v.duration <= j.RetryMax {
		j.RetryBase = v.duration
	}
	return j
}

// JobBursts returns how many jobs of a validated consumer may start at once under its rate, and under its tenant rate.
func (c *ConsumerConfig) JobBursts() (burst, tenantBurst int) {
	return max(readSetting(c.Metadata, MetaBurst).count, 1), max(readSetting(c.Metadata, MetaTenantBurst).count, 1)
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
	// DeadWaitingFor is the reason why the dead jobs are still in the queue.
	DeadWaitingFor string `json:"dead_waiting_for,omitempty"`
	// Warnings describe problems that the consumer has had recently, each with its remedy.
	Warnings []string `json:"warnings,omitempty"`
}
