package jsapi

import "time"

// JobViewTenants fills JobListResponse.Tenants with the tenants that have settings, a count or jobs, in a stable but
// arbitrary order. It accepts From and Limit, or Tenant for just that one.
const JobViewTenants JobView = "tenants"

// TenantLimits are the limits of one tenant within one consumer. A zero field inherits the consumer's setting.
type TenantLimits struct {
	// MaxRunning is -1 for no limit.
	MaxRunning int `json:"max_running,omitempty"`
	// Rate is a count and a period such as "100/1m", or "unlimited".
	Rate  string `json:"rate,omitempty"`
	Burst int    `json:"burst,omitempty"`
}

// TenantSettings are what JOB.CONFIGURE has set for one tenant of a queue.
type TenantSettings struct {
	// TenantLimits apply to every consumer that is not a service, and Services has those for the services.
	TenantLimits
	Tenant   string                  `json:"tenant,omitempty"`
	Services map[string]TenantLimits `json:"services,omitempty"`
	// Weight is the tenant's share of the workers. 0 means 1.
	Weight int `json:"weight,omitempty"`
	// MaxJobs limits the stored jobs. It is 0 to inherit the queue's default, and -1 for no limit.
	MaxJobs int  `json:"max_jobs,omitempty"`
	Paused  bool `json:"paused,omitempty"`
}

// TenantInfo describes the settings and the load of one tenant.
type TenantInfo struct {
	TenantSettings
	// Running counts the leases, including those of cancelled jobs whose workers have not stopped yet.
	Running uint64 `json:"running"`
	// Queued counts the jobs that are ready, delayed or waiting, and Blocked those that wait for their key.
	Queued  uint64 `json:"queued"`
	Blocked uint64 `json:"blocked"`
	// Jobs is the number that is compared with the limit on stored jobs. It is nil if the tenant has no such limit.
	Jobs *uint64 `json:"jobs,omitempty"`
	// HeldUntil is the end of the tenant's longest hold, or zero; see Holds.
	HeldUntil time.Time `json:"held_until,omitzero"`
}

// Load returns the number of the tenant's running, queued and blocked jobs.
func (t *TenantInfo) Load() uint64 { return t.Running + t.Queued + t.Blocked }
