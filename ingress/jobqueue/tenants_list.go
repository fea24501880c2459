package jobqueue

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/control"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// tenantList implements control.TenantList. It merges the tenants that have settings, a count, a lane or a lease.
type tenantList struct {
	index  controlIndex
	leased map[jobs.Name]uint64 // one running job of each tenant, as of the start
	heads  []tenantHead
}

// tenantHead is the next tenant of one source. It is kept, because a seek may have to pass many deleted rows.
type tenantHead struct {
	next   func(after jobs.Name) (jobs.Name, bool)
	tenant jobs.Name
	ok     bool
}

func compareNames(a, b jobs.Name) int { return bytes.Compare(a[:], b[:]) }

func (x controlIndex) TenantDefaults() *jsapi.TenantSettings { return x.queue.tenantDefaults() }

func (x controlIndex) CountBlocked() bool {
	for s := range x.allSchedulers {
		if !s.CountBlocked() {
			return false
		}
	}
	return true
}

func (x controlIndex) ListTenants(after jobs.Name) control.TenantList { //nolint:ireturn // package control declares it
	l := &tenantList{index: x, leased: map[jobs.Name]uint64{}}
	for s := range x.allSchedulers {
		for seq, attempt := range s.Leases {
			if !attempt.Gone {
				l.leased[attempt.Tenant] = seq
			}
		}
	}
	busy := slices.SortedFunc(maps.Keys(l.leased), compareNames)
	nextBusy := func(after jobs.Name) (jobs.Name, bool) {
		for len(busy) > 0 && compareNames(busy[0], after) <= 0 {
			busy = busy[1:]
		}
		if len(busy) == 0 {
			return jobs.Name{}, false
		}
		return busy[0], true
	}
	store := x.queue.tenants
	l.heads = []tenantHead{{next: store.NextConfigured}, {next: store.NextCounted}, {next: x.NextTenant}, {next: nextBusy}}
	for i := range l.heads {
		h := &l.heads[i]
		h.tenant, h.ok = h.next(after)
	}
	return l
}

func (l *tenantList) Peek() (first jobs.Name, ok bool) {
	for _, h := range l.heads {
		if h.ok && (!ok || compareNames(h.tenant, first) < 0) {
			first, ok = h.tenant, true
		}
	}
	return first, ok
}

func (l *tenantList) Take() jsapi.TenantInfo {
	tenant, _ := l.Peek()
	for i := range l.heads {
		if h := &l.heads[i]; h.ok && h.tenant == tenant {
			h.tenant, h.ok = h.next(tenant)
		}
	}
	info, sample := l.index.describeTenant(tenant)
	if info.Tenant != "" {
		return info
	}
	q := l.index.queue // a scheduler knows only the hash of the tenant, so the text comes from one of its jobs
	if m := q.plannedMessage(cmp.Or(sample, l.leased[tenant])); m != nil {
		info.Tenant = q.rules.TenantText(m.Subject, m.Header)
	}
	return info
}

func (x controlIndex) DescribeTenant(tenant string) jsapi.TenantInfo {
	info, _ := x.describeTenant(jobs.TenantName(tenant))
	info.Tenant = tenant
	return info
}

// describeTenant also returns one of the tenant's queued jobs, or 0.
func (x controlIndex) describeTenant(tenant jobs.Name) (info jsapi.TenantInfo, sample uint64) {
	info = x.queue.tenants.Describe(tenant)
	latest := x.queue.now()
	for s := range x.allSchedulers {
		load := s.TenantLoad(tenant)
		info.Running += load.Running
		info.Queued += load.Queued
		info.Blocked += load.Blocked
		sample = cmp.Or(sample, load.Sample)
		if until := s.TenantHeldUntil(tenant); until > latest {
			latest = until
			info.HeldUntil = jobs.Timestamp(latest)
		}
	}
	return info, sample
}
