package jobqueue

import (
	"cmp"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tenants"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
)

// TenantEdit is the validated change that a JOB.CONFIGURE makes to a queue's tenants. A nil TenantEdit changes nothing.
type TenantEdit struct {
	queue    *Queue
	change   *tenants.Change
	service  string
	warnings []string
}

// PrepareTenants merges changes into the planned settings of the tenants. It plans nothing.
func (q *Queue) PrepareTenants(changes *declare.Changes) (*TenantEdit, *jsapi.Error) {
	if len(changes.Tenants) == 0 && changes.TenantMaxJobs == nil {
		return nil, nil
	}
	if !q.canChange() {
		return nil, jsapi.NewError(jsapi.CodeClusterNotAvail)
	}
	e := &TenantEdit{queue: q}
	if changes.Service != "" {
		cfg := q.consumers.ConfigOf(changes.Service)
		if cfg == nil {
			return nil, consumer.ErrNoService(changes.Service)
		}
		e.service = serviceOf(cfg)
	}
	merged := *changes
	merged.Service = e.service
	var err *jsapi.Error
	e.change, err = q.tenants.Prepare(&merged)
	return e, err
}

// serviceOf returns the name under which tenants have limits for a consumer. It is empty unless that is a service.
func serviceOf(cfg *jsapi.ConsumerConfig) string {
	if cfg.IsService() {
		return cfg.Name
	}
	return ""
}

// Plan plans the change, in the same Op.Plan as PrepareTenants and after the changes of the consumers.
func (e *TenantEdit) Plan() {
	if e == nil {
		return
	}
	q := e.queue
	e.warnings = e.change.Warnings(e.service, q.tenantDefaults())
	q.applyTenants(e.change, (*jobConsumer).canChange)
}

// applyTenants plans a change, and passes it to the selected consumers.
func (q *Queue) applyTenants(change *tenants.Change, selects func(*jobConsumer) bool) {
	changed := q.tenants.Apply(change)
	if len(changed) == 0 {
		return
	}
	q.tenantsChangedIn = q.group.openEnvelope()
	for j := range q.allConsumers {
		if !selects(j) {
			continue
		}
		for _, tenant := range changed {
			j.scheduler.TenantChanged(tenant, q.now())
		}
		j.recordAndRequestDispatch()
		j.continueCensus()
		j.UpdateTimer()
	}
}

// Warnings describes the likely mistakes in the planned change.
func (e *TenantEdit) Warnings() []string {
	if e == nil {
		return nil
	}
	return e.warnings
}

// tenantDefaults returns the limits of a tenant without settings.
func (q *Queue) tenantDefaults() *jsapi.TenantSettings {
	defaults := &jsapi.TenantSettings{MaxJobs: q.tenants.DefaultMaxJobs(), Services: map[string]jsapi.TenantLimits{}}
	for j := range q.allConsumers {
		cfg := j.handle.Config()
		limits := jsapi.TenantLimits{
			MaxRunning: cfg.JobConsumer().TenantMaxRunning,
			Rate:       cfg.Metadata[jsapi.MetaTenantRate],
		}
		if _, burst := cfg.JobBursts(); burst > 1 {
			limits.Burst = burst
		}
		switch {
		case j.handle.Gone():
		case cfg.IsService():
			defaults.Services[cfg.Name] = limits
		case j == cmp.Or(q.defaultConsumer(), j):
			defaults.TenantLimits = limits
		}
	}
	return defaults
}

// describeTenantLimit adds the value of the limit that holds a ready job, if that is its tenant's own.
func (j *jobConsumer) describeTenantLimit(info *jsapi.JobInfo, job *jobs.Job) {
	settings := j.queue.tenants.Settings(job.Tenant)
	own := settings.TenantLimits
	if service := j.tenants.Service; service != "" {
		own = settings.Services[service]
	}
	switch {
	case info.HeldBy == jsapi.HeldByTenantMaxRunning && own.MaxRunning > 0:
		info.TenantLimit = strconv.Itoa(own.MaxRunning)
	case info.HeldBy == jsapi.HeldByTenantRate:
		info.TenantLimit = own.Rate
	}
}
