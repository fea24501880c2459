package jsapi

import "time"

// JobOtherTasks is the name under which a queue counts the tasks beyond its limit. No subject has a space, so no task has
// this name.
const JobOtherTasks = "(other tasks)"

// JobStatsRequest is the optional body of JOB.STATS.
type JobStatsRequest struct {
	// Since is the length of the window, which ends now: a duration up to "24h". The default is "1h". Its start is rounded
	// down to a multiple of JobStatsResponse.Step.
	Since string `json:"since,omitempty"`
	// Task limits Total, Tasks and the Series to one task.
	Task string `json:"task,omitempty"`
	// Series requests JobStatsResponse.Series.
	Series bool `json:"series,omitempty"`
}

// JobStatsResponse is the reply to JOB.STATS.
type JobStatsResponse struct {
	Response
	// From and To bound the window, and Step is the length of its time slots.
	From time.Time     `json:"from"`
	To   time.Time     `json:"to"`
	Step time.Duration `json:"step"`
	// Total is the sum of the Tasks, and has no name.
	Total JobTaskStats `json:"total"`
	// Tasks are those with activity in the window, sorted by name.
	Tasks []JobTaskStats `json:"tasks"`
	// Series has one point for each slot of the window, oldest first. The last slot is not complete.
	Series []JobStatsPoint `json:"series,omitempty"`
	// Rejected counts the rejected publishes in the window, and LastRejection is the latest of them.
	Rejected      uint64        `json:"rejected"`
	LastRejection *JobRejection `json:"last_rejection,omitempty"`
}

// JobActivity counts the events of jobs during a period.
type JobActivity struct {
	Enqueued uint64 `json:"enqueued"`
	Done     uint64 `json:"done"`
	// Failed counts failed attempts, including the last one of a dead job.
	Failed    uint64 `json:"failed"`
	Dead      uint64 `json:"dead"`
	Cancelled uint64 `json:"cancelled"`
	// Wait is the time from when a job was due until an attempt started, and Run the time until its worker replied
	// that it was done or had failed.
	Wait JobPercentiles `json:"wait,omitzero"`
	Run  JobPercentiles `json:"run,omitzero"`
}

// JobPercentiles describe Count durations. They are estimates from a histogram.
type JobPercentiles struct {
	Count uint64        `json:"count"`
	P50   time.Duration `json:"p50"`
	P95   time.Duration `json:"p95"`
	P99   time.Duration `json:"p99"`
}

// JobTaskStats is the activity of one task in a window.
type JobTaskStats struct {
	JobActivity
	// Task is the subject without the queue's prefix and the tenant's token, or JobOtherTasks.
	Task string `json:"task,omitempty"`
	// EarlierRun is Run for the part of the last 24 hours that precedes the window.
	EarlierRun JobPercentiles `json:"earlier_run,omitzero"`
	// Slower is set if the P95 of Run is at least twice that of EarlierRun, and both have enough attempts to compare.
	Slower bool `json:"slower,omitempty"`
}

// JobStatsPoint is the activity in the slot that starts at Time.
type JobStatsPoint struct {
	JobActivity
	Time time.Time `json:"time"`
	// Rejected and Depth are those of the whole queue. Depth counts the stored jobs at the end of the slot.
	Rejected uint64    `json:"rejected"`
	Depth    JobCounts `json:"depth"`
}

// JobRejection is a publish that a job queue has rejected.
type JobRejection struct {
	Time    time.Time `json:"time"`
	Subject string    `json:"subject"`
	// Error is the description in the reply, which a publish without a reply subject does not get.
	Error string `json:"error"`
}

// JobWorkersResponse is the reply to JOB.WORKERS, which has no body.
type JobWorkersResponse struct {
	Response
	// Workers are sorted by consumer and name. Omitted counts those for which the reply had no space.
	Workers []JobWorker `json:"workers"`
	Omitted int         `json:"omitted,omitempty"`
}

// JobWorker is a worker that waits for jobs of one consumer, or holds some.
type JobWorker struct {
	// Name is like JobInfo.Worker. Workers with the same name count as one, and so do all whose name is unknown.
	Name     string `json:"name"`
	Consumer string `json:"consumer"`
	// Free is the number of jobs that its waiting pulls ask for, and Running the number of its leases.
	Free    int `json:"free"`
	Running int `json:"running"`
	// Jobs are the running jobs, oldest first. There may be fewer than Running.
	Jobs []JobLease `json:"jobs,omitempty"`
}

// JobLease is a running job. Its fields are those of JobInfo.
type JobLease struct {
	Seq uint64 `json:"seq"`
	// Task is as in JobTaskStats. It is empty if the job has left the queue while its worker still runs it.
	Task     string    `json:"task,omitempty"`
	Started  time.Time `json:"started"`
	Attempts uint64    `json:"attempts"`
}

// NoWorker reports whether a job queue's consumer has ready jobs, and no worker that waits for one or runs one.
func (c *ConsumerInfo) NoWorker() bool {
	mayHoldJobs := c.Holds != nil || c.Limits != nil
	if mayHoldJobs && c.Runnable != nil && *c.Runnable == 0 { // an autoscaler rightly stops the workers
		return false
	}
	return c.Holdfast != nil && c.Holdfast.Ready > 0 && c.Holdfast.Running == 0 && c.NumWaiting == 0 && !c.Paused
}
