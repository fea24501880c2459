package tenants

import (
	"cmp"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// A count begins with the first job that is stored under a limit, and leaves out the earlier jobs, so setting a limit scans
// nothing. It continues without the limit until it reaches 0. Otherwise it would be wrong if the limit came back.

// count is the value of a count row.
type count struct {
	jobs, from uint64 // from is the sequence of the first job that was counted
	text       string // the tenant
}

func (s *Store) countOf(tenant jobs.Name) count {
	if !s.mayCount || tenant == (jobs.Name{}) {
		return count{}
	}
	c, cached := s.counts[tenant]
	if !cached {
		value, _ := s.rows.Get(s.rowKey(rowkind.TenantCount, tenant))
		r := codec.Reader{Rest: value}
		r.Uvarints(&c.jobs, &c.from)
		c.text = string(r.Rest)
		addToCache(s.counts, tenant, c)
	}
	return c
}

func (s *Store) putCount(tenant jobs.Name, c count) {
	if c.jobs == 0 {
		addToCache(s.counts, tenant, count{})
		s.rows.Delete(s.rowKey(rowkind.TenantCount, tenant))
		return
	}
	s.mayCount = true
	addToCache(s.counts, tenant, c)
	value := codec.AppendUvarints(make([]byte, 0, 64), c.jobs, c.from)
	s.rows.Put(s.rowKey(rowkind.TenantCount, tenant), append(value, c.text...))
}

// DefaultMaxJobs returns the limit on the stored jobs of a tenant that has none of its own, or 0.
func (s *Store) DefaultMaxJobs() int { return int(s.defaultMaxJobs) }

// maxJobs returns the limit on the stored jobs of a tenant, or 0. Jobs without a tenant have none.
func (s *Store) maxJobs(tenant jobs.Name) uint64 {
	if tenant == (jobs.Name{}) {
		return 0
	}
	own := 0
	if e := s.entryOf(tenant); e != nil {
		own = e.settings.MaxJobs
	}
	return uint64(max(cmp.Or(own, s.DefaultMaxJobs()), 0))
}

// isCounted is also true for a tenant that is exempt from the queue's default, so that its backlog counts after a downgrade.
func (s *Store) isCounted(tenant jobs.Name) bool {
	return s.maxJobs(tenant) > 0 || (s.defaultMaxJobs > 0 && tenant != jobs.Name{})
}

// MayLimit reports whether any tenant may have a limit on its stored jobs.
func (s *Store) MayLimit() bool { return s.defaultMaxJobs > 0 || s.configured > 0 }

// Admit returns an error if a tenant has no space for one more job after a number of others that are about to be stored.
// The tenant may hold a multiple of its limit.
func (s *Store) Admit(tenant string, others, multiple uint64) *jsapi.Error {
	name := jobs.TenantName(tenant)
	limit := s.maxJobs(name)
	if limit == 0 || s.countOf(name).jobs+others < limit*multiple {
		return nil
	}
	return jsapi.ErrStoreFailed(fmt.Sprintf("tenant %.255q has reached its limit of %d stored jobs: "+
		"enqueue the job again when some have ended, or raise the tenant's max_jobs", tenant, limit))
}

// Stored counts a new job. text returns its tenant.
func (s *Store) Stored(job *jobs.Job, text func() string) {
	c := s.countOf(job.Tenant)
	if c.jobs == 0 {
		if !s.isCounted(job.Tenant) {
			return
		}
		c = count{from: job.Seq, text: text()}
	}
	c.jobs++
	s.putCount(job.Tenant, c)
}

// Removed reverses Stored.
func (s *Store) Removed(job *jobs.Job) {
	if c := s.countOf(job.Tenant); c.jobs > 0 && job.Seq >= c.from {
		c.jobs--
		s.putCount(job.Tenant, c)
	}
}

// Purge deletes the counts, after all jobs were removed.
func (s *Store) Purge() {
	if s.mayCount {
		s.rows.DeleteRange([]byte{rowkind.TenantCount}, []byte{rowkind.TenantCount + 1})
		clear(s.counts)
	}
}

// NextCounted returns the first tenant above a name whose count is not 0.
func (s *Store) NextCounted(after jobs.Name) (jobs.Name, bool) {
	return s.next(rowkind.TenantCount, after)
}

// Describe returns the settings and the count of a tenant. The field Tenant is empty if it has neither.
func (s *Store) Describe(tenant jobs.Name) jsapi.TenantInfo {
	c := s.countOf(tenant)
	info := jsapi.TenantInfo{TenantSettings: s.Settings(tenant)}
	info.Tenant = cmp.Or(info.Tenant, c.text)
	if s.maxJobs(tenant) > 0 {
		info.Jobs = new(c.jobs)
	}
	return info
}
