package jsapi

import (
	"cmp"
	"slices"
	"time"
)

// JobState is the state of a stored job, or the outcome of one that has ended.
type JobState string

// The states and outcomes. A dead job stays in its queue until it can move to the dead-letter stream; JobInfo.Ended is
// set from then on.
const (
	JobBlocked   JobState = "blocked"
	JobWaiting   JobState = "waiting" // for batches
	JobDelayed   JobState = "delayed"
	JobReady     JobState = "ready"
	JobRunning   JobState = "running"
	JobSchedule  JobState = "schedule"
	JobDead      JobState = "dead"
	JobDone      JobState = "done"
	JobCancelled JobState = "cancelled"
)

// Final reports whether the state is an outcome: done, dead or cancelled.
func (s JobState) Final() bool { return s == JobDone || s == JobDead || s == JobCancelled }

// JobHold is the reason why a job is not running.
type JobHold string

// The reasons. JobInfo.HeldBy is the first that applies.
const (
	HeldByNoConsumer JobHold = "no_consumer"
	HeldByKey        JobHold = "key"
	HeldByBatch      JobHold = "batch"
	HeldByFailedJob  JobHold = "failed_job"
	HeldBySignal     JobHold = "signal"
	// HeldByVersion means that no free worker had code of the workflow's version, and HeldByUnreadable that a worker could
	// not read its saved state. JobInfo.PutOff has the details.
	HeldByVersion    JobHold = "version"
	HeldByUnreadable JobHold = "unreadable"
	// HeldByLeafnode means that the job is too large for the leafnode connections of the free workers.
	HeldByLeafnode JobHold = "leafnode"
	// HeldByNoHandler means that the last worker returned the job, because it does not know its task or an argument.
	HeldByNoHandler JobHold = "no_handler"
	// HeldByChildren means that a failure job waits until the descendants of the job Holder have stopped.
	HeldByChildren         JobHold = "children"
	HeldByTime             JobHold = "time"
	HeldByPaused           JobHold = "paused"
	HeldByTenantPaused     JobHold = "tenant_paused"
	HeldByHold             JobHold = "hold" // see Holds
	HeldByLimit            JobHold = "limit"
	HeldByMaxAckPending    JobHold = "max_ack_pending"
	HeldByTenantMaxRunning JobHold = "tenant_max_running"
	HeldByTenantRate       JobHold = "tenant_rate"
	HeldByRate             JobHold = "rate"
	// HeldByWorkflowWorker means that the job was skipped for a worker without support for workflows.
	HeldByWorkflowWorker JobHold = "workflow_worker"
	HeldByNoWorker       JobHold = "no_worker" // the consumer has no pull and no lease
	// HeldByQuota means that a full quota has postponed the job, or that jobs which wait to save their state hold the
	// workers' slots. JobInfo.Quota names the quota.
	HeldByQuota   JobHold = "quota"
	HeldByBacklog JobHold = "backlog"
)

// The values of JobError.Reason, JobInfo.Reason and HdrDeadReason.
const (
	JobReasonNak     = "nak"
	JobReasonAckWait = "ack_wait"
	JobReasonTerm    = "term"
	JobReasonTimeout = "timeout"
	// JobReasonDependency means that a member of a batch that the job waited for did not end as done.
	JobReasonDependency = "dependency"
	// JobReasonReplaced is the reason of a job that a publish with HdrJobReplace has cancelled.
	JobReasonReplaced = "replaced"
)

// JobReasons returns the values of JobInfo.Reason.
func JobReasons() []string {
	return []string{JobReasonNak, JobReasonTerm, JobReasonAckWait, JobReasonTimeout, JobReasonDependency, JobReasonReplaced}
}

// JobError is one failed attempt.
type JobError struct {
	Time   time.Time `json:"time"`
	Reason string    `json:"reason"`
	Text   string    `json:"text,omitempty"`
	// Fields is set only for the last error of a job.
	Fields ErrorFields `json:"fields,omitempty"`
}

// ErrorFields is the text of a JSON object that a worker has sent with an error, or empty. It is encoded as that object.
type ErrorFields string

// MarshalJSON implements json.Marshaler.
func (f ErrorFields) MarshalJSON() ([]byte, error) { return []byte(cmp.Or(f, "null")), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (f *ErrorFields) UnmarshalJSON(text []byte) error {
	if string(text) != "null" {
		*f = ErrorFields(text)
	}
	return nil
}

// JobInfo describes a job or a schedule. It is also the body of a history record, whose subject is the outcome, a dot
// and the job's subject.
type JobInfo struct {
	Seq uint64 `json:"seq"`
	// ID is the value of HdrJobID, and MsgID that of HdrMsgID.
	ID       string   `json:"id,omitempty"`
	MsgID    string   `json:"msg_id,omitempty"`
	Subject  string   `json:"subject"`
	Tenant   string   `json:"tenant,omitempty"`
	Key      string   `json:"key,omitempty"`
	Labels   Labels   `json:"labels,omitempty"`
	Priority int      `json:"priority"`
	State    JobState `json:"state"`
	// Consumer is the name of the consumer whose filters select the job.
	Consumer string `json:"consumer,omitempty"`
	// HeldBy is set for a blocked, waiting, delayed or ready job. With HeldByKey, Holder is the sequence of the job that
	// has the key. That job may have been removed while its lease lasts.
	HeldBy JobHold `json:"held_by,omitempty"`
	Holder uint64  `json:"holder,omitempty"`
	// HeldUntil is the end of the hold, with HeldByHold. With HeldByLimit, it is the end of the bound if that is known.
	HeldUntil time.Time `json:"held_until,omitzero"`
	// TenantLimit is the value of the limit that HeldBy names, if that is the tenant's own and not the default.
	TenantLimit string `json:"tenant_limit,omitempty"`
	// Limit is set with HeldByLimit.
	Limit *JobLimit `json:"limit,omitempty"`

	// Batches, After and OnFailure are the values of HdrJobBatch, HdrJobAfter and HdrJobOnFailure.
	Batches   []string `json:"batches,omitempty"`
	After     []string `json:"after,omitempty"`
	OnFailure string   `json:"on_failure,omitempty"`
	// Parent is the sequence in HdrJobParent, and Position the value of HdrJobPosition.
	Parent   uint64  `json:"parent,omitempty"`
	Position *uint64 `json:"position,omitempty"`
	// Steps are the batches of the job's latest ReplyWait.
	Steps []string `json:"steps,omitempty"`
	// WaitingFor are the batches of After or Steps that still hold the job.
	WaitingFor []string `json:"waiting_for,omitempty"`
	// WaitingForSignal is the name of the signal that a delayed job waits for. Due is then the deadline.
	WaitingForSignal string `json:"waiting_for_signal,omitempty"`
	// Sleeping is set while a job with a checkpoint is delayed by its own ReplySnooze, or a workflow only sleeps.
	Sleeping bool `json:"sleeping,omitempty"`
	// Forever is set, and Due is zero, while the job is delayed by DelayForever.
	Forever bool `json:"forever,omitempty"`

	Published time.Time `json:"published"`
	// ScheduledAt is the value of HdrJobScheduledAt.
	ScheduledAt time.Time `json:"scheduled_at,omitzero"`
	// Due is the time from which a waiting job may run, or the next firing of a schedule.
	Due time.Time `json:"due,omitzero"`
	// ClockOffset is how far the other times are known to be ahead of wall time. Due and Next are wall times.
	ClockOffset time.Duration `json:"clock_offset,omitempty"`
	// Started is the start of the current lease, or of the lease in which the job ended.
	Started time.Time `json:"started,omitzero"`
	// LeaseEnd is when the lease of a running job expires, unless it is extended. A cancelled job has it until its
	// worker has stopped.
	LeaseEnd time.Time `json:"lease_end,omitzero"`
	// Ended is when the job left the queue.
	Ended time.Time `json:"ended,omitzero"`
	// Worker is the connection name of the lease's holder, where known.
	Worker string `json:"worker,omitempty"`

	// Attempts counts the deliveries, including a running one, except those that ended in a snooze.
	Attempts uint64 `json:"attempts"`
	// HeldRuns counts the runs of a stored job that have failed without using an attempt.
	HeldRuns uint64 `json:"held_runs,omitempty"`
	// MaxAttempts comes from HdrJobMaxAttempts or the consumer's max_deliver. 0 means no limit.
	MaxAttempts int `json:"max_attempts,omitempty"`
	// Backoff is the value of HdrJobBackoff, and Timeout that of HdrJobTimeout.
	Backoff string `json:"backoff,omitempty"`
	Timeout string `json:"timeout,omitempty"`
	// Errors are the last MaxJobErrors failures, oldest first. Without history, only a dead job has one.
	Errors []JobError `json:"errors,omitempty"`
	// Reason is the cause of a dead job's end; see JobReasons.
	Reason string `json:"reason,omitempty"`
	// DeadSeq is the sequence of a dead job's letter in the dead-letter stream.
	DeadSeq uint64 `json:"dead_seq,omitempty"`
	// FailureSeq is the job that runs this job's failure task. That job has this one's sequence as FailureOf.
	FailureSeq uint64 `json:"failure_seq,omitempty"`
	FailureOf  uint64 `json:"failure_of,omitempty"`
	// UnreadSeq is the job whose dead letter has the unread messages of this one.
	UnreadSeq uint64 `json:"unread_seq,omitempty"`
	// Finished is set for a cancelled job whose worker has acknowledged it before it learned of the cancel.
	Finished bool `json:"finished,omitempty"`
	// Purged is set for a cancelled job that a purge, a delete request or a limit has removed.
	Purged bool `json:"purged,omitempty"`
	// ByHand is set for a done job whose result comes from JOB.FINISH or JOB.SKIP, and not from a worker.
	ByHand string `json:"by_hand,omitempty"`
	// RedrivenFrom are the sequences that the job had before its redrives: the first, and up to 31 of the latest.
	RedrivenFrom []uint64 `json:"redriven_from,omitempty"`

	// The next six fields are only in the reply to a request about one job.

	// RedrivenWith is the dead job whose redrive has brought this one back, because it needs it.
	RedrivenWith uint64 `json:"redriven_with,omitempty"`
	// KeptFor is the dead job whose death has cancelled this one, and whose redrive would continue it.
	KeptFor uint64 `json:"kept_for,omitempty"`
	// Removal is the purge or cancel whose undo would resume this job.
	Removal uint64 `json:"removal,omitempty"`
	// UnfinishedChildren counts the job's children that are still in the queue. The reply to JOB.CANCEL counts those that
	// it leaves there.
	UnfinishedChildren uint64 `json:"unfinished_children,omitempty"`
	// CancelsChildren is set for a stored workflow whose descendants end with it.
	CancelsChildren bool `json:"cancels_children,omitempty"`
	// FailureTask is the task that is enqueued if a stored job dies or is cancelled.
	FailureTask string `json:"failure_task,omitempty"`

	// Checkpoint is the last value of HdrJobCheckpoint. CheckpointTruncated is set if a record holds only a part of it.
	Checkpoint          []byte `json:"checkpoint,omitempty"`
	CheckpointTruncated bool   `json:"checkpoint_truncated,omitempty"`
	// Signals are in the order in which they were stored.
	Signals []JobSignal `json:"signals,omitempty"`
	// Journal is set for a workflow that has saved anything, and Waits while it is suspended.
	Journal *JobJournal `json:"journal,omitempty"`
	Waits   []JobWait   `json:"waits,omitempty"`
	// Asks are the job's open asks. A list has them only with JobViewAsks.
	Asks []JobAsk `json:"asks,omitempty"`
	// Unread counts the messages that the job has not received, by topic.
	Unread map[string]int `json:"unread,omitempty"`
	// UnreadMessages are as many of those messages as fit into the job's record, oldest first.
	UnreadMessages []JobMessage `json:"unread_messages,omitempty"`
	// Version is that of the code which began the workflow's journal. Code of a lower version does not get the job.
	Version int `json:"version,omitempty"`
	// PutOff is the reason why the job was postponed. It is set until the job's next delivery.
	PutOff string `json:"put_off,omitempty"`
	// Quota names the full quota that holds the job back. It is set with HeldByQuota, and while a running job waits to save.
	Quota string `json:"quota,omitempty"`

	Progress    string `json:"progress,omitempty"`
	TraceParent string `json:"traceparent,omitempty"`
	Result      []byte `json:"result,omitempty"`
	// ResultTruncated is set if the worker sent HdrJobResultTruncated: Result is only the start of what the job produced.
	ResultTruncated bool `json:"result_truncated,omitempty"`
	// Data is the start of the payload, at most MaxJobData bytes. Size is the length of the whole payload.
	Data []byte `json:"data,omitempty"`
	Size int    `json:"size"`
	// CustomHeaders is set in the record of a job that had headers of its application, which a record does not keep.
	CustomHeaders bool `json:"custom_headers,omitempty"`

	// Pattern, TimeZone and Target are the headers of a schedule. LastFired is zero until it has fired.
	Pattern   string    `json:"pattern,omitempty"`
	TimeZone  string    `json:"time_zone,omitempty"`
	Target    string    `json:"target,omitempty"`
	LastFired time.Time `json:"last_fired,omitzero"`
	// Skipped counts the firings of a schedule that ran no job. LastSkipped and SkipReason describe the latest.
	Skipped     uint64    `json:"skipped,omitempty"`
	LastSkipped time.Time `json:"last_skipped,omitzero"`
	SkipReason  string    `json:"skip_reason,omitempty"`
	// Late are the times of the firings that wait for the end of the schedule's previous job, oldest first.
	Late []time.Time `json:"late,omitempty"`
	// Next are the next firings of a schedule, up to three.
	Next []time.Time `json:"next,omitempty"`
	// Name and Paused describe a schedule that JOB.SCHEDULE has created.
	Name   string `json:"name,omitempty"`
	Paused bool   `json:"paused,omitempty"`

	// HasOutput is set if the job has emitted values or log lines.
	HasOutput bool `json:"has_output,omitempty"`
}

// Retrying reports whether a job is delayed after a failed attempt or step. Due is then the time of its next run.
func (j *JobInfo) Retrying() bool {
	if len(j.Waits) > 0 {
		return j.State == JobDelayed && slices.ContainsFunc(j.Waits, func(w JobWait) bool { return w.Retry })
	}
	return j.State == JobDelayed && j.HasFailed() && !j.Sleeping && !j.Forever && j.WaitingForSignal == "" && j.PutOff == ""
}

// Failing reports whether a job has not got past its last error: it is dead, or its retry is delayed, due or running.
func (j *JobInfo) Failing() bool {
	switch {
	case j.State == JobDelayed:
		return j.Retrying()
	case j.State == JobRunning:
		return j.Attempts+j.HeldRuns > 1
	case j.State != JobReady && j.State != JobBlocked:
		return j.State == JobDead
	case len(j.Waits) > 0:
		return slices.ContainsFunc(j.Waits, func(w JobWait) bool { return w.Retry })
	}
	return j.HasFailed()
}

// HasFailed reports whether a run of a waiting job has failed, with or without using an attempt.
func (j *JobInfo) HasFailed() bool { return j.Attempts+j.HeldRuns > 0 }
