package holdfast

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// TenantDefault is the number in [TenantSettings] that makes a tenant inherit the queue's setting again.
const TenantDefault = -2

const (
	viewTenants = "tenants"
	viewRecords = "records"

	// maxErasePasses bounds the passes that find something. The end of a job can store a failure job or a dead letter.
	maxErasePasses = 10
	erasePoll      = 250 * time.Millisecond
	// maxEraseWait bounds the wait for handlers. A worker keeps the lease of an abandoned one for a little longer.
	maxEraseWait = time.Minute
)

// A TenantHandle manages one tenant of a queue. Its calls need the permissions of a [Queue].
type TenantHandle struct {
	queue *Queue
	name  string
}

// Tenant returns the tenant with a name. It sends nothing. If the name is empty, every call returns [ErrInvalid].
func (q *Queue) Tenant(name string) *TenantHandle { return &TenantHandle{queue: q, name: name} }

// TenantSettings are the changes of [TenantHandle.Configure]. A field with its zero value leaves the setting as it is, and
// [TenantDefault] restores the queue's default.
type TenantSettings struct {
	_ struct{}

	// MaxRunning is how many of its jobs may run at once. -1 is no limit.
	MaxRunning int
	// Rate is how many of its jobs may start per period, such as "10/s". It may also be "unlimited" or "default".
	Rate string
	// Burst is how many of its jobs may start at once under the rate.
	Burst int
	// Weight is its share of busy workers, from 1 to 100. The default is 1.
	Weight int
	// MaxJobs is how many of its jobs the queue stores; see [ErrTenantFull]. -1 is no limit.
	MaxJobs int
	// Service makes MaxRunning, Rate and Burst apply to that service instead of the default workers. Weight and MaxJobs
	// cover the whole queue, and cannot be combined with it.
	Service string
}

// Configure changes some settings at once, and keeps the others. Running jobs finish.
func (t *TenantHandle) Configure(ctx context.Context, s TenantSettings) error {
	if s.Service != "" && (s.Weight != 0 || s.MaxJobs != 0) {
		return invalidf("a weight and a limit of stored jobs cover the whole queue: set them without a service")
	}
	patch, err := s.patch("TenantDefault")
	if err != nil {
		return err
	}
	return t.configure(ctx, s.Service, patch)
}

// patch returns the changes as the server takes them. Its errors name the constant that restores a default.
func (s *TenantSettings) patch(defaultName string) (map[string]any, error) {
	patch := map[string]any{}
	for _, field := range []struct {
		name, key       string
		value           int
		lowest, highest int
	}{
		{"MaxRunning", "max_running", s.MaxRunning, -1, 1_000_000},
		{"Burst", "burst", s.Burst, 0, 10_000},
		{"Weight", "weight", s.Weight, 0, 100},
		{"MaxJobs", "max_jobs", s.MaxJobs, -1, 1_000_000_000},
	} {
		switch {
		case field.value == TenantDefault:
			patch[field.key] = nil
		case field.value < field.lowest || field.value > field.highest:
			return nil, invalidf("%s must be from 1 to %d, or %s, not %d",
				field.name, field.highest, defaultName, field.value)
		case field.value != 0:
			patch[field.key] = field.value
		}
	}
	if s.Rate == "default" {
		patch["rate"] = nil
	} else if s.Rate != "" {
		patch["rate"] = s.Rate
	}
	return patch, nil
}

// configure merges a patch into the tenant's settings. A nil patch removes them.
func (t *TenantHandle) configure(ctx context.Context, service string, patch map[string]any) error {
	if err := t.checkName(); err != nil {
		return err
	}
	request := apiRequest{Service: service, Tenants: map[string]map[string]any{t.name: patch}}
	return t.queue.configure(ctx, request)
}

// checkName rejects an empty name, which the server would read as all tenants, and one that no job can have.
func (t *TenantHandle) checkName() error {
	if isBadName(t.name) {
		return invalidf("the name of a tenant must have 1 to 255 bytes")
	}
	if strings.Trim(strings.TrimSpace(t.name), "\ufeff") != t.name {
		return invalidf("no job can have the tenant %+q: remove its outer white space or byte order mark", t.name)
	}
	return nil
}

// Pause stops the delivery of the tenant's jobs until [TenantHandle.Resume], even if the queue is resumed. Running jobs
// finish, and enqueues continue.
func (t *TenantHandle) Pause(ctx context.Context) error {
	return t.configure(ctx, "", map[string]any{"paused": true})
}

// Resume ends the tenant's pause.
func (t *TenantHandle) Resume(ctx context.Context) error {
	return t.configure(ctx, "", map[string]any{"paused": false})
}

// TenantInfo is the load and the own settings of a tenant.
type TenantInfo struct {
	_ struct{}

	// Queued counts the jobs that are ready, delayed or waiting, but not those that are blocked by their key.
	Running, Queued int
	// Jobs is the number that is compared with the limit of stored jobs, or -1 if the tenant has no such limit.
	Jobs   int
	Paused bool
	// Settings has a zero value where the tenant has the queue's default. Services has its limits for each service.
	Settings TenantSettings
	Services map[string]TenantSettings
}

// tenantEntry is a tenant in the reply to LIST.
type tenantEntry struct {
	MaxRunning int    `json:"max_running"`
	Rate       string `json:"rate"`
	Burst      int    `json:"burst"`
	Weight     int    `json:"weight"`
	MaxJobs    int    `json:"max_jobs"`
	Paused     bool   `json:"paused"`

	Services map[string]tenantEntry `json:"services"`
	Running  int                    `json:"running"`
	Queued   int                    `json:"queued"`
	Jobs     *int                   `json:"jobs"`
}

func (e *tenantEntry) settings(service string) TenantSettings {
	return TenantSettings{
		MaxRunning: e.MaxRunning, Rate: e.Rate, Burst: e.Burst, Weight: e.Weight, MaxJobs: e.MaxJobs, Service: service,
	}
}

type tenantPage struct{ Tenants [1]tenantEntry }

// Info returns the tenant's load and settings. An unknown tenant has none.
func (t *TenantHandle) Info(ctx context.Context) (TenantInfo, error) {
	if err := t.checkName(); err != nil {
		return TenantInfo{}, err
	}
	var page tenantPage
	if err := t.queue.call(ctx, "LIST", apiRequest{View: viewTenants, Tenant: t.name}, &page); err != nil {
		return TenantInfo{}, err
	}
	e := &page.Tenants[0]
	info := TenantInfo{
		Running: e.Running, Queued: e.Queued, Jobs: -1, Paused: e.Paused, Settings: e.settings(""),
		Services: map[string]TenantSettings{},
	}
	if e.Jobs != nil {
		info.Jobs = *e.Jobs
	}
	for service, limits := range e.Services {
		info.Services[service] = limits.settings(service)
	}
	return info, nil
}

// Redrive is [Queue.Redrive] for the dead jobs of this tenant.
func (t *TenantHandle) Redrive(ctx context.Context, task string) (redriven, skipped int, err error) {
	return t.RedriveWith(ctx, task, RedriveOptions{})
}

// RedriveWith is [TenantHandle.Redrive] with options.
func (t *TenantHandle) RedriveWith(
	ctx context.Context,
	task string,
	options RedriveOptions,
) (redriven, skipped int, err error) {
	if err := t.checkName(); err != nil {
		return 0, 0, err
	}
	reply, err := t.queue.sendRedrive(ctx, &apiRequest{Task: task, Tenant: t.name, extraTime: longRequest}, options)
	return reply.Redriven, reply.Skipped, err
}

// Erase deletes the tenant's schedules, jobs, dead letters, records and settings, and runs no failure task. It waits up to
// a minute for the handlers of its running jobs, so do not call it from one of those. Stop the tenant's producers first.
//
// After an error the tenant stays paused, and the call can be repeated. Earlier backups and the nodes' logs keep the data.
func (t *TenantHandle) Erase(ctx context.Context) error {
	if err := t.Pause(ctx); err != nil {
		return err
	}
	for pass := range maxErasePasses {
		running, err := t.queue.search(ctx, apiRequest{State: "running", Tenant: t.name})
		if err != nil {
			return err
		}
		found, err := t.erasePass(ctx)
		if err == nil {
			err = t.awaitWorkers(ctx, slices.Concat(running...))
		}
		if err != nil {
			return err
		}
		if found {
			continue
		}
		if pass == 0 { // a backup may still have data, so the server must learn of the erasure
			nothing := apiRequest{Action: "cancel", Erase: true, State: stateSchedule, Tenant: t.name, Seqs: []uint64{0}}
			var reply bulkReply // it counts the jobs that were kept for an undo
			if err := t.queue.call(ctx, "BULK", nothing, &reply); err != nil {
				return err
			}
			if reply.Changed == 0 {
				t.queue.client.log().WarnContext(ctx,
					"holdfast: Erase found no data of the tenant; check both names, unless the tenant was erased before",
					"queue", t.queue.name, "tenant", t.name)
			}
		}
		return t.configure(ctx, "", nil)
	}
	return rejectedf("tenant %q still gets new jobs, and stays paused: stop its producers, and erase it again", t.name)
}

// erasePass deletes what the tenant has now, and reports whether that was anything.
func (t *TenantHandle) erasePass(ctx context.Context) (found bool, _ error) {
	for _, part := range [][2]string{{stateSchedule, ""}, {"", ""}, {stateDead, viewEnded}, {"", viewRecords}} {
		request := apiRequest{State: part[0], View: part[1], Tenant: t.name}
		pages, err := t.queue.search(ctx, request)
		if err != nil {
			return false, err
		}
		request.Action, request.Erase, request.extraTime = "cancel", true, longRequest
		for _, request.Seqs = range slices.Backward(pages) {
			if err := t.queue.call(ctx, "BULK", request, nil); err != nil {
				return false, err
			}
			found = true
		}
	}
	return found, nil
}

// awaitWorkers returns once no worker runs a job of the tenant. seqs are the jobs that ran when they were erased.
func (t *TenantHandle) awaitWorkers(ctx context.Context, seqs []uint64) error {
	deadline := time.Now().Add(maxEraseWait)
	for announced := false; ; announced = true {
		info, err := t.Info(ctx)
		if err != nil || info.Running == 0 {
			return err
		}
		if !time.Now().Before(deadline) {
			return rejectedf("%d handlers among the jobs %v still run after a minute, so tenant %q stays paused; "+
				"restart their workers, and erase it again", info.Running, seqs[:min(len(seqs), 20)], t.name)
		}
		if !announced {
			t.queue.client.log().WarnContext(ctx, "holdfast: Erase waits for the workers to stop the tenant's jobs",
				"queue", t.queue.name, "tenant", t.name, "running", info.Running)
		}
		transport.Sleep(ctx, erasePoll) // if ctx ends, the next request fails
	}
}
