package jsapi

import (
	"strings"
	"time"
)

// DeclareRequest is the optional body of JOB.DECLARE.
type DeclareRequest struct {
	// TenantToken is the position of the tenant in the subjects of a new queue, counted from 1.
	TenantToken int `json:"tenant_token,omitempty"`
	// Service names a consumer that takes the jobs of Tasks, besides those of the tasks that it has already.
	Service string   `json:"service,omitempty"`
	Tasks   []string `json:"tasks,omitempty"`
	// Assign makes the tasks of the service an operator's choice. From then on, only such a request adds tasks to it.
	Assign bool `json:"assign,omitempty"`
}

// HasAssignedTasks reports whether a validated consumer has MetaAssigned. See DeclareRequest.Assign.
func (c *ConsumerConfig) HasAssignedTasks() bool { return c.Metadata[MetaAssigned] == "true" }

// IsService reports whether a validated consumer has MetaService. The filters of a service can grow, and take subjects from
// the consumer that has no filters.
func (c *ConsumerConfig) IsService() bool { return c.Metadata[MetaService] == "true" }

// DeclareResponse is the reply to JOB.DECLARE. It describes the existing queue, which may differ from the request.
type DeclareResponse struct {
	Response
	// Created is true if this request added a consumer, which is the last step in the creation of a queue.
	Created     bool     `json:"created,omitempty"`
	Subjects    []string `json:"subjects,omitempty"`
	TenantToken int      `json:"tenant_token,omitempty"`
	// History is true if the queue records the jobs that have ended.
	History bool `json:"history,omitempty"`
	// Workflows is true if the cluster supports journals, mailboxes and failure tasks.
	Workflows bool `json:"workflows,omitempty"`
	// Consumer is the consumer to pull from. The fields below are its settings; 0 means no limit.
	Consumer   string        `json:"consumer,omitempty"`
	AckWait    time.Duration `json:"ack_wait,omitempty"`
	MaxBatch   int           `json:"max_batch,omitempty"`
	MaxExpires time.Duration `json:"max_expires,omitempty"`
}

// JobQueueParts are the streams and the consumer that make up a job queue.
type JobQueueParts struct {
	Queue, DeadLetters, History *StreamConfig
	Consumer                    *ConsumerConfig
}

// recordsPerDay is the default cap of a history, for each day of its age.
const recordsPerDay = 1_000_000

// HistoryCap returns the max_msgs of a history whose max_age is set to age. A cap that was never set follows the age.
func HistoryCap(history *StreamConfig, age time.Duration) int64 {
	if history.MaxMsgs != recordsPerDay && history.MaxMsgs != defaultHistoryCap(history.MaxAge) {
		return history.MaxMsgs
	}
	return defaultHistoryCap(age)
}

func defaultHistoryCap(age time.Duration) int64 {
	const day = 24 * time.Hour
	if age <= 0 {
		return -1
	}
	return int64((age-1)/day+1) * recordsPerDay
}

// DefaultJobQueue returns the parts of a new job queue with default settings. If the account limits max_ack_pending to
// less than the consumer has, the caller must lower or clear it.
func DefaultJobQueue(name string) JobQueueParts {
	const workers = 10_000 // the most pulls that may wait, and the most jobs that may run
	letters, history := name+"_DEAD", name+"_HISTORY"
	return JobQueueParts{
		Queue: &StreamConfig{
			Name: name, Subjects: []string{strings.ToLower(name) + ".>"}, Retention: WorkQueuePolicy,
			Storage: FileStorage, Discard: DiscardNew, AllowMsgTTL: true,
			Metadata: map[string]string{
				MetaJobs: "true", MetaDeadLetter: letters, MetaHistory: history, MetaKeyPriority: "true",
			},
		},
		DeadLetters: &StreamConfig{
			Name: letters, Retention: LimitsPolicy, Storage: FileStorage, Discard: DiscardNew,
			Metadata: map[string]string{MetaDeadLetterFor: name},
		},
		History: &StreamConfig{
			Name: history, Retention: LimitsPolicy, Storage: FileStorage, Discard: DiscardOld,
			AllowDirect: true, // for fast searches
			MaxAge:      24 * time.Hour, MaxMsgs: recordsPerDay, Metadata: map[string]string{MetaHistoryFor: name},
		},
		Consumer: &ConsumerConfig{
			Durable: "workers", AckPolicy: AckExplicit, MaxWaiting: workers, MaxAckPending: workers,
			// With the default retry base, the retries of a job last about three days.
			MaxDeliver: 30, Metadata: map[string]string{MetaRetryMax: "6h"},
		},
	}
}
