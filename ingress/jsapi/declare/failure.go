package declare

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// FailureTask is the task that runs after a job has died, was cancelled or has expired.
type FailureTask struct {
	Task    string            `json:"task"`
	Headers map[string]string `json:"headers,omitempty"`
}

// FailureTasks maps tasks to their failure tasks. In a Request, nil removes one.
type FailureTasks map[string]*FailureTask

// TaskOptions maps tasks to the headers of the options that they set explicitly. A task without headers loses its options.
type TaskOptions map[string]map[string]string

// Request is the body of JOB.DECLARE.
type Request struct {
	jsapi.DeclareRequest
	FailureTasks FailureTasks `json:"failure_tasks"`
	TaskOptions  TaskOptions  `json:"task_options"`
	Code         *Code        `json:"code"`
}

// Code names the tasks that a worker has handlers for, and the schedules that its process has declared.
type Code struct {
	Tasks     []string `json:"tasks"`
	Schedules []string `json:"schedules"`
}

// Response answers JOB.DECLARE.
type Response struct {
	jsapi.DeclareResponse
	FailureTasks FailureTasks `json:"failure_tasks,omitempty"`
	// MaxAttempts is the consumer's max_deliver.
	MaxAttempts int `json:"max_attempts,omitempty"`
	// TaskOptions is true if the cluster accepts that field of a Request.
	TaskOptions bool `json:"task_options,omitempty"`
	// LeaseAhead is true if the cluster supports the field holdfast_ahead of a pull.
	LeaseAhead bool `json:"lease_ahead,omitempty"`
	// UnsetFields is true if a worker may store marked fields; see package unset.
	UnsetFields bool `json:"unset_fields,omitempty"`
	// QueueCreated lets a worker notice that its queue was deleted, even if another client has declared it again.
	QueueCreated time.Time `json:"queue_created"`
	// Warnings describe the schedules and tasks that the request's Code lacks.
	Warnings []string `json:"warnings,omitempty"`
}
