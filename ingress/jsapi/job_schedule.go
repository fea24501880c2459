package jsapi

import "time"

// ScheduleAction is what a JOB.SCHEDULE does with a named schedule.
type ScheduleAction string

// The actions. An empty one is SchedulePut.
const (
	// SchedulePut creates or replaces a schedule. It leaves an unchanged one as it is, and keeps a paused one paused.
	SchedulePut    ScheduleAction = "put"
	ScheduleDelete ScheduleAction = "delete"
	SchedulePause  ScheduleAction = "pause"
	ScheduleResume ScheduleAction = "resume"
	// ScheduleRun stores the schedule's job now, and does not move its next firing.
	ScheduleRun ScheduleAction = "run"
)

// ScheduleRequest is the body of JOB.SCHEDULE. Only SchedulePut takes the fields after Tenant.
type ScheduleRequest struct {
	Action ScheduleAction `json:"action,omitempty"`
	// Name has 1 to 255 bytes, and is unique for its tenant.
	Name string `json:"name"`
	// Tenant is needed if several tenants have the name. It is empty for the schedule without a tenant.
	Tenant *string `json:"tenant,omitempty"`
	// Pattern and TimeZone take the values of HdrSchedule and HdrScheduleTimeZone.
	Pattern  string `json:"pattern,omitempty"`
	TimeZone string `json:"time_zone,omitempty"`
	// Subject, Headers and Data are the job that each firing stores.
	Subject string            `json:"subject,omitempty"`
	Headers map[string]string `json:"headers,omitempty"`
	Data    []byte            `json:"data,omitempty"`
	// Overlap lets the schedule fire while its last job is still stored.
	Overlap bool `json:"overlap,omitempty"`
}

// ScheduleResponse is the reply to JOB.SCHEDULE.
type ScheduleResponse struct {
	Response
	// Changed is false if the request had no effect.
	Changed bool   `json:"changed"`
	Name    string `json:"name,omitempty"`
	Paused  bool   `json:"paused,omitempty"`
	// Next are the next firings, up to three.
	Next []time.Time `json:"next,omitempty"`
	// Seq is the job that ScheduleRun has stored or retried or, if Changed is false, the stored job that prevented that.
	Seq uint64 `json:"seq,omitempty"`
}

// HdrJobScheduledAt is the RFC 3339 time of the firing that has enqueued a job. The server sets it, and it
// stays the same through retries and redrives.
const HdrJobScheduledAt = "X-Holdfast-Scheduled-At"
