package holdfast

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// handlerMultiple is how many times its limit a tenant may hold through the enqueues of its running jobs.
const handlerMultiple = 10

// A tenantName without a tenant stands for the defaults of its queue.
type tenantName struct{ queue, tenant string }

// memoryTenants has the settings of a test client's tenants. It applies only pauses and the limits of stored jobs.
type memoryTenants map[tenantName]tenantEntry

func (j *memoryJob) tenantName() tenantName { return tenantName{j.queue, j.Tenant} }

// configure applies the fields of a CONFIGURE request that concern tenants.
func (t memoryTenants) configure(queue string, request *apiRequest) {
	if request.TenantMaxJobs != 0 {
		t[tenantName{queue: queue}] = tenantEntry{MaxJobs: request.TenantMaxJobs}
	}
	for tenant, patch := range request.Tenants {
		name := tenantName{queue, tenant}
		switch entry := t[name]; {
		case patch == nil:
			delete(t, name)
		case request.Service == "":
			t[name] = patched(entry, patch)
		default:
			entry.Services = maps.Collect(maps.All(entry.Services))
			entry.Services[request.Service] = patched(entry.Services[request.Service], patch)
			maps.DeleteFunc(entry.Services, func(_ string, e tenantEntry) bool { return e.settings("") == TenantSettings{} })
			t[name] = entry
		}
	}
}

// patched returns an entry with new values for some of its JSON fields. A nil value clears its field.
func patched(entry tenantEntry, patch map[string]any) (result tenantEntry) {
	var fields map[string]any
	_ = json.Unmarshal([]byte(toJSON(entry)), &fields) // both conversions read what toJSON has written
	maps.Copy(fields, patch)
	_ = json.Unmarshal([]byte(toJSON(fields)), &result)
	return result
}

// maxJobs returns the limit on a tenant's stored jobs, or a number below 1.
func (t memoryTenants) maxJobs(name tenantName) int {
	if name.tenant == "" {
		return 0
	}
	return cmp.Or(t[name].MaxJobs, t[tenantName{queue: name.queue}].MaxJobs)
}

// countedJobs returns the number that is compared with the limit. It leaves out the jobs that are older than the limit.
func (m *memory) countedJobs(name tenantName) (count int) {
	for _, job := range m.open {
		if job.counted && job.tenantName() == name {
			count++
		}
	}
	return count
}

// countJob is called before a job is added to the open ones.
func (m *memory) countJob(job *memoryJob) {
	if name := job.tenantName(); len(m.tenants) > 0 {
		hasDefault := m.tenants[tenantName{queue: name.queue}].MaxJobs > 0
		job.counted = hasDefault || m.tenants.maxJobs(name) > 0 || m.countedJobs(name) > 0
	}
}

// checkTenantLimit rejects a new job of a full tenant, unless it continues work or takes the place of the job replaced.
func (m *memory) checkTenantLimit(job, replaced *memoryJob) error {
	limit := m.tenants.maxJobs(job.tenantName())
	takesPlace := replaced != nil && replaced.State == "" && !replaced.finishes()
	continuesWork := job.headers.get(hdrParent) != "" || m.batchRules.isContinuedBy(job)
	allowed := limit
	if job.headers.get(hdrFromHandler) == "true" {
		allowed *= handlerMultiple
	}
	if limit < 1 || takesPlace || continuesWork || m.countedJobs(job.tenantName()) < allowed {
		return nil
	}
	description := fmt.Sprintf("tenant %q has reached its limit of %d stored jobs", job.Tenant, limit)
	return (&apiError{Reason: "tenant_full", Description: description}).classify(job.queue)
}

func (q memoryQueue) describeTenant(tenant string) tenantPage {
	name := tenantName{q.name, tenant}
	entry := q.tenants[name]
	for _, job := range q.selectJobs(&apiRequest{Tenant: tenant}) {
		if state := q.describeJob(job).State; state == "running" {
			entry.Running++
		} else if state != "blocked" {
			entry.Queued++
		}
	}
	if q.tenants.maxJobs(name) > 0 {
		count := q.countedJobs(name)
		entry.Jobs = &count
	}
	return tenantPage{[1]tenantEntry{entry}}
}

// eraseAll serves a BULK request that erases.
func (q memoryQueue) eraseAll(request *apiRequest) bulkReply {
	if request.State == stateSchedule {
		before := len(q.schedules.stored)
		q.schedules.stored = slices.DeleteFunc(q.schedules.stored, func(s *memorySchedule) bool {
			return s.job.Queue == q.name && s.tenant == request.Tenant
		})
		return bulkReply{Changed: before - len(q.schedules.stored)}
	}
	for _, seq := range slices.Backward(request.Seqs) {
		q.eraseJob(q.jobs[seq-1])
	}
	return bulkReply{Changed: len(request.Seqs)}
}

// eraseJob hides a job from all requests. Its batches see it as cancelled.
func (m *memory) eraseJob(job *memoryJob) {
	job.erased, job.letterDeleted = true, true
	job.onFailure, job.keptFor = nil, nil
	m.cancelOne(job, "")
	job.State, job.Result = stateCancelled, nil
}
