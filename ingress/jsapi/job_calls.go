package jsapi

import "time"

// JobSubject returns the subject of a JOB request about a queue. prefix is DefaultPrefix or a DomainPrefix, and verb is
// one of those whose names start with VerbJob.
func JobSubject(prefix string, verb Verb, queue string) string {
	return prefix + "." + verb.String() + "." + queue
}

// JobRef names a job by Seq, or by ID and optionally Tenant. An ID needs history.
type JobRef struct {
	Seq    uint64 `json:"seq,omitempty"`
	ID     string `json:"id,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	// Batch names a batch of Tenant in place of a job. JOB.INFO and JOB.CANCEL accept it, and reply with a
	// BatchInfoResponse.
	Batch string `json:"batch,omitempty"`
	// Follow makes Seq name the latest job that redrives have made of that job.
	Follow bool `json:"follow,omitempty"`
	// Unique names the stored job of Task and Tenant that holds this unique name.
	Unique string `json:"unique,omitempty"`
	Task   string `json:"task,omitempty"`
}

// JobInfoRequest is the body of JOB.INFO.
type JobInfoRequest struct {
	JobRef
	// Wait is a duration up to MaxJobWait, such as "30s". The reply comes when the job's state is final, or the time is up.
	// For a batch, it comes when no member is pending.
	Wait string `json:"wait,omitempty"`
	// JournalFrom requests the page of the job's journal that begins at this index.
	JournalFrom *int `json:"journal_from,omitempty"`
}

// JobRunRequest is the body of JOB.RUN. Without Delay or At, the job is due now.
type JobRunRequest struct {
	JobRef
	// Delay is a duration up to MaxJobDelay, such as "90s".
	Delay string    `json:"delay,omitempty"`
	At    time.Time `json:"at,omitzero"`
	// Wait names one of JobInfo.OpenWaits. The request fails if that is over. Without it, no wait for an event times out.
	Wait string `json:"wait_name,omitempty"`
	// Until is the deadline of Wait, if the caller has seen one. It tells the wait from a later one of the same name.
	Until int64 `json:"until,omitempty"`
}

// JobInfoResponse is the reply to JOB.INFO, JOB.CANCEL, JOB.RUN and JOB.FINISH. JobInfo is nil after an error.
type JobInfoResponse struct {
	Response
	*JobInfo
}

// JobListRequest is the optional body of JOB.LIST. A job must meet every condition that is set.
type JobListRequest struct {
	// State is that of a stored job, so it cannot be JobDone or JobCancelled, except with Batch or After.
	State JobState `json:"state,omitempty"`
	// Filter is a subject, which may have wildcards.
	Filter string `json:"filter,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	// Key without Tenant selects that key in every tenant.
	Key string `json:"key,omitempty"`
	// ID selects the jobs that have it as HdrJobID or HdrMsgID. It needs no history.
	ID string `json:"id,omitempty"`
	// Batch selects the members of a batch of Tenant, and After the jobs that wait or have waited for one. Only one of them
	// may be set. Both include the jobs that have ended, as long as the history has their records, without Result.
	Batch string `json:"batch,omitempty"`
	After string `json:"after,omitempty"`
	// From is the lowest sequence.
	From uint64 `json:"from,omitempty"`
	// Limit is at most MaxJobListLimit. 0 means DefaultJobListLimit.
	Limit int `json:"limit,omitempty"`
	// View serves the request from an index. Data keeps JobInfo.Data in the reply.
	View JobView `json:"view,omitempty"`
	Data bool    `json:"data,omitempty"`
	// Task is the name of a task, as JOB.STATS reports it.
	Task string `json:"task,omitempty"`
	// Name and Value select a limit and one of its values in JobViewLimits.
	Name  string  `json:"name,omitempty"`
	Value *string `json:"value,omitempty"`
	// Labels selects the jobs that have all of them. Without Tenant, a JOB.SEARCH needs AllTenants to find a tenant's job.
	Labels     Labels `json:"labels,omitempty"`
	AllTenants bool   `json:"all_tenants,omitempty"`
}

// JobView is a form of JOB.LIST whose cost does not grow with the number of waiting jobs or records.
type JobView string

// The views.
const (
	// JobViewRetrying selects the jobs for which JobInfo.Retrying is true. It accepts every condition.
	JobViewRetrying JobView = "retrying"
	// JobViewFailing is like JobViewRetrying for JobInfo.Failing, but its cost does grow with the number of jobs.
	JobViewFailing JobView = "failing"
	// JobViewAsks selects the jobs that have open asks, and adds JobInfo.Asks. It accepts every condition but a batch. Its
	// cost grows with the number of workflows.
	JobViewAsks JobView = "asks"
	// JobViewNext lists the ready jobs in the order in which they will probably run. It accepts Tenant, Limit and Data. It
	// has one page, whose Next is not 0 if more jobs are ready.
	JobViewNext JobView = "next"
	// JobViewCounts sets JobListResponse.Counts, and lists no jobs. It accepts only Labels, and with those Tenant.
	JobViewCounts JobView = "counts"
	// JobViewID lists the stored job, or else the last record, of each tenant that has ID as its HdrJobID. It also finds
	// a HdrMsgID within the queue's duplicate window. It needs ID, accepts Tenant, Limit and Data, and has one page.
	JobViewID JobView = "id"
)

// JobListResponse is the reply to JOB.LIST.
type JobListResponse struct {
	Response
	// Jobs are sorted by sequence, except in JobViewNext. They have no Checkpoint or Signals, and Data only on request.
	// Their errors are truncated to MaxJobErrorText.
	Jobs []JobInfo `json:"jobs"`
	// Next is the From of the next page, or 0 after the last. A page may be short or empty although more jobs follow.
	Next uint64 `json:"next,omitempty"`
	// Counts has the number of stored jobs in each state that has any.
	Counts map[JobState]uint64 `json:"counts,omitempty"`
	// Partial is set if JobViewNext, JobViewCounts or JobViewID may have missed jobs, for example because no consumer has
	// indexed them. A list without a view finds those.
	Partial bool `json:"partial,omitempty"`
	// TenantToken is the position of the tenant in the jobs' subjects, or 0.
	TenantToken int `json:"tenant_token,omitempty"`
	// Paused is set by the view "summary" if all consumers are paused.
	Paused bool `json:"paused,omitempty"`
	// Tenants is the page of JobViewTenants. TenantDefaults has what a tenant without settings gets.
	Tenants        []TenantInfo    `json:"tenants,omitempty"`
	TenantDefaults *TenantSettings `json:"tenant_defaults,omitempty"`
	// Limits and Values are the result of JobViewLimits.
	Limits []LimitInfo      `json:"limits,omitempty"`
	Values []LimitValueInfo `json:"values,omitempty"`
	// Removals is the page of JobViewRemovals. Permanent is why a new removal would keep no jobs, or "".
	Removals  []JobRemoval `json:"removals,omitempty"`
	Permanent string       `json:"permanent,omitempty"`
}
