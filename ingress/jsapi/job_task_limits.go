package jsapi

import (
	"cmp"
	"time"
)

// LevelLimits is the feature level from which the tasks of a queue can have limits.
const LevelLimits = 17

// JobViewLimits fills JobListResponse.Limits. With Name, it returns that limit and a page of its Values, and also accepts
// From and Limit, or Value for just that one.
const JobViewLimits JobView = "limits"

// Allowance is what a limit allows each of its values, or what one value has of its own. There, a zero field inherits from
// the limit.
type Allowance struct {
	TenantLimits
	Paused bool `json:"paused,omitempty"`
}

// LimitLoad counts the jobs of a limit or of one value.
type LimitLoad struct {
	// Running counts the leases, including those of cancelled jobs whose workers have not stopped yet.
	Running uint64 `json:"running"`
	// Waiting counts the jobs that wait until the limit lets their value start another job.
	Waiting uint64 `json:"waiting"`
}

// Add adds the counts of another load.
func (l *LimitLoad) Add(other LimitLoad) {
	l.Running += other.Running
	l.Waiting += other.Waiting
}

// LimitSettings are what JOB.CONFIGURE has set for one limit of a queue.
type LimitSettings struct {
	Allowance
	Name string `json:"name"`
	// Tasks are sorted, and named as in JobTaskStats.
	Tasks []string `json:"tasks"`
	// By is the label whose values each have the Allowance. Without it, all jobs have the value "".
	By string `json:"by,omitempty"`
}

// Inherit returns the allowance of a value that has these settings of its own.
func (l *LimitSettings) Inherit(own Allowance) Allowance {
	return Allowance{
		MaxRunning: cmp.Or(own.MaxRunning, l.MaxRunning), Rate: cmp.Or(own.Rate, l.Rate), Burst: cmp.Or(own.Burst, l.Burst),
		Paused: own.Paused || l.Paused,
	}
}

// LimitInfo describes the settings and the load of a limit.
type LimitInfo struct {
	LimitSettings
	LimitLoad
}

// LimitValueInfo describes the own settings and the load of one value of a limit.
type LimitValueInfo struct {
	Allowance
	LimitLoad
	Value string `json:"value"`
	// HeldUntil is the end of the value's hold, or zero.
	HeldUntil time.Time `json:"held_until,omitzero"`
}

// LimitBound is the part of a limit that keeps a value's jobs from starting.
type LimitBound string

// The bounds. JobLimit.Bound is the first that applies.
const (
	BoundPaused     LimitBound = "paused"
	BoundHold       LimitBound = "hold"
	BoundMaxRunning LimitBound = "max_running"
	BoundRate       LimitBound = "rate"
)

// JobLimit describes the limit for which a job waits.
type JobLimit struct {
	Name  string     `json:"name"`
	Value string     `json:"value"`
	Bound LimitBound `json:"bound"`
	// Setting is the number or the rate, with BoundMaxRunning and BoundRate.
	Setting string `json:"setting,omitempty"`
	// MissingLabel is the label that splits the limit, if the job lacks it.
	MissingLabel string `json:"missing_label,omitempty"`
}
