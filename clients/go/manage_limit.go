package holdfast

import (
	"context"
	"errors"
	"time"
)

// LimitDefault is the number in [LimitSettings] that removes a setting. A value then has its limit's setting again.
const LimitDefault = TenantDefault

const viewLimits = "limits"

// A LimitHandle manages one limit of a queue, or one of its values. Its calls need the permissions of a [Queue].
type LimitHandle struct {
	queue *Queue
	name  string
	value *string // nil for the whole limit
}

// Limit returns the limit with a name, which bounds the running jobs and the rate of some tasks. It sends nothing.
func (q *Queue) Limit(name string) *LimitHandle { return &LimitHandle{queue: q, name: name} }

// Value returns the handle for the jobs with this value of the limit's label. Jobs without that label have the value "".
func (l *LimitHandle) Value(value string) *LimitHandle {
	return &LimitHandle{queue: l.queue, name: l.name, value: &value}
}

// LimitSettings are the changes of [LimitHandle.Configure]. A field with its zero value leaves the setting as it is.
type LimitSettings struct {
	_ struct{}

	// Tasks are those whose jobs count. A new limit needs them, and a task has at most one limit.
	Tasks []string
	// By names one of the jobs' [Labels]. Each of its values has its own allowance, across all tenants. With new(""), all
	// jobs share one allowance again.
	By *string
	// MaxRunning is how many jobs of one value may run at once. -1 is no limit.
	MaxRunning int
	// Rate is how many jobs of one value may start per period, such as "10/s". It may also be "unlimited" or "default".
	Rate string
	// Burst is how many jobs of one value may start at once under the rate.
	Burst int
}

// Configure creates the limit, or changes some settings at once and keeps the others. Running jobs finish. A value takes
// neither Tasks nor By.
func (l *LimitHandle) Configure(ctx context.Context, s LimitSettings) error {
	if l.value != nil && (s.Tasks != nil || s.By != nil) {
		return invalidf("Tasks and By are settings of the whole limit: set them without Value")
	}
	patch, err := (&TenantSettings{MaxRunning: s.MaxRunning, Rate: s.Rate, Burst: s.Burst}).patch("LimitDefault")
	if err != nil {
		return err
	}
	if s.Tasks != nil {
		patch["tasks"] = s.Tasks
	}
	if s.By != nil && *s.By == "" {
		patch["by"] = nil
	} else if s.By != nil {
		if err := checkShortName("label", *s.By); err != nil {
			return err
		}
		patch["by"] = *s.By
	}
	return l.configure(ctx, patch)
}

// Pause stops the delivery of its jobs until [LimitHandle.Resume]. Running jobs finish, and enqueues continue.
func (l *LimitHandle) Pause(ctx context.Context) error {
	return l.configure(ctx, map[string]any{"paused": true})
}

// Resume ends its pause, and lifts its holds.
func (l *LimitHandle) Resume(ctx context.Context) error {
	return l.configure(ctx, map[string]any{"paused": false})
}

// Remove removes the limit, or the value's own settings. The jobs stay.
func (l *LimitHandle) Remove(ctx context.Context) error { return l.configure(ctx, nil) }

// configure merges a patch into the settings. A nil patch removes them.
func (l *LimitHandle) configure(ctx context.Context, patch map[string]any) error {
	if err := l.checkNames(); err != nil {
		return err
	}
	if l.value != nil {
		patch = map[string]any{"values": map[string]map[string]any{*l.value: patch}}
	}
	return l.queue.configure(ctx, apiRequest{Limits: map[string]map[string]any{l.name: patch}})
}

func (l *LimitHandle) checkNames() error {
	if err := checkShortName("limit", l.name); err != nil || l.value == nil || *l.value == "" {
		return err
	}
	return Labels{l.name: *l.value}.validate()
}

// LimitInfo is the settings and the load of a limit, or of one of its values.
type LimitInfo struct {
	_ struct{}

	Tasks []string `json:"tasks"`
	By    string   `json:"by"`
	// MaxRunning, Rate and Burst are zero if they are not set. A value then has those of its limit.
	MaxRunning int    `json:"max_running"`
	Rate       string `json:"rate"`
	Burst      int    `json:"burst"`
	Paused     bool   `json:"paused"`
	Running    int    `json:"running"`
	// Waiting counts the jobs that were passed over, because their value was at its limit when a worker was free.
	Waiting int `json:"waiting"`
	// HeldUntil is the end of a value's hold.
	HeldUntil time.Time `json:"held_until"`
}

// Info returns its settings and its load. The error is [ErrRejected] if the queue has no such limit.
func (l *LimitHandle) Info(ctx context.Context) (LimitInfo, error) {
	if err := l.checkNames(); err != nil {
		return LimitInfo{}, err
	}
	var page struct{ Limits, Values [1]LimitInfo }
	err := l.queue.call(ctx, "LIST", apiRequest{View: viewLimits, Name: l.name, limitValue: l.value}, &page)
	if errors.Is(err, ErrUnknownJob) {
		err = rejectedf("queue %s has no limit %s; configure it with its tasks", l.queue.name, l.name)
	}
	if l.value == nil {
		return page.Limits[0], err
	}
	page.Values[0].Tasks, page.Values[0].By = page.Limits[0].Tasks, page.Limits[0].By
	return page.Values[0], err
}

// A LimitWait names the limit for which a job waits.
type LimitWait struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	// Bound is "paused", "hold", "max_running" or "rate". The last two have their Setting.
	Bound   string `json:"bound"`
	Setting string `json:"setting"`
}
