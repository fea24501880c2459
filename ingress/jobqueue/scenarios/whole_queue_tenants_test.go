package scenarios_test

import (
	"encoding/json"
	"maps"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The kinds of the queue's rows that describe tenants.
const rowTenantState, rowTenantSettings, rowTenantCount = 66, 67, 68

// checkTenants compares the counts of tenants with the stored jobs, and reads their settings.
func (r *recount) checkTenants(rows []row) {
	r.tenants = map[jobs.Name]jsapi.TenantSettings{}
	var stated uint64
	for _, row := range rows {
		switch value := fields(row.value); row.key[0] {
		case rowTenantState:
			value.skip(1)
			stated = value.number()
		case rowTenantSettings:
			var settings jsapi.TenantSettings
			err := json.Unmarshal(value, &settings)
			r.expect(err == nil && jobs.TenantName(settings.Tenant) == jobs.Name(row.key[1:]), "invalid settings %q", value)
			r.tenants[jobs.Name(row.key[1:])] = settings
		case rowTenantCount:
			count, from, found := value.number(), value.number(), uint64(0)
			for seq, job := range r.jobs {
				if job.Tenant == jobs.TenantName(string(value)) && seq >= from {
					found++
				}
			}
			r.expect(count > 0 && count == found, "tenant %s counts %d jobs from %d on, but has %d", value, count, from, found)
		}
	}
	r.expect(stated == uint64(len(r.tenants)), "%d tenants have settings, but the count is %d", len(r.tenants), stated)
}

// compareTenants checks that no job has started against a pause or a limit that both recounts have.
func (r *queueTrial) compareTenants(before *recount) {
	if r.tenantChanges > 1 { // they may have undone each other
		return
	}
	for name, x := range r.last.indexes {
		old := before.indexes[name]
		running, started := map[jobs.Name]int{}, map[jobs.Name]bool{}
		for seq, job := range x.jobs {
			if job.place == "lease" && old != nil {
				running[job.tenant]++
				started[job.tenant] = started[job.tenant] || old.jobs[seq] == nil || old.jobs[seq].consumerSeq != job.consumerSeq
			}
		}
		maps.DeleteFunc(started, func(_ jobs.Name, has bool) bool { return !has })
		for tenant := range started {
			earlier, later := before.tenants[tenant], r.last.tenants[tenant]
			r.last.expect(!earlier.Paused || !later.Paused, "%s has delivered a job of the paused tenant %s", name, later.Tenant)
			limit := maxRunningIn(&later, name)
			exceeded := limit > 0 && limit == maxRunningIn(&earlier, name) && running[tenant] > limit
			r.last.expect(!exceeded, "%s runs %d jobs of tenant %s", name, running[tenant], later.Tenant)
		}
	}
}

func maxRunningIn(settings *jsapi.TenantSettings, consumer string) int {
	if consumer == "W" || consumer == "F" {
		return settings.MaxRunning
	}
	return settings.Services[consumer].MaxRunning
}

func (r *queueTrial) configureTenant() {
	r.tenantChanges++
	patch := pick(r, m{"max_running": pick(r, -1, 0, 1, 2)}, m{"rate": pick(r, "", "unlimited", "1/s"), "burst": pick(r, 0, 3)})
	body := m{}
	switch r.rng.IntN(6) {
	case 0:
		body["service"] = pick(r, trialServices...)
	case 1:
		body["tenant_max_jobs"] = pick(r, 0, 2, 5)
	case 2, 3, 4:
		patch = pick(r, nil, m{"paused": r.oneIn(2)}, m{"paused": true}, m{"weight": 3}, m{"max_jobs": pick(r, -1, 0, 1, 4)})
	}
	body["tenants"] = m{pick(r, "t", "t", "u"): patch}
	r.request("JOB.CONFIGURE.S", body)
}

func (r *queueTrial) erase() {
	tenant, seqs := pick(r, "t", "u"), []uint64{1 + r.rng.Uint64N(4), 1 + r.rng.Uint64N(12), r.seq()}
	switch r.rng.IntN(4) {
	case 0:
		r.request("JOB.LIST.S", m{"view": "tenants"})
	case 1:
		r.request("JOB.ERASE.S", m{"seq": pick(r, seqs...)})
	default:
		body := pick(r, m{}, m{"view": "records"}, m{"view": "ended", "state": "dead"})
		maps.Copy(body, m{"action": "cancel", "erase": true, "tenant": tenant, "seqs": seqs})
		r.request("JOB.BULK.S", body)
	}
}
