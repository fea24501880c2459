package erasure

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/defaultid"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/lineage"
)

// A Key names what was erased. Its first byte is the kind, so that many erased jobs cannot displace the mark of a tenant.
type Key [16]byte

const (
	markTenant = iota
	markJob
)

func newKey(kind byte, name []byte) Key {
	sum := sha256.Sum256(name)
	sum[0] = kind
	return Key(sum[:len(Key{})])
}

// Tenant returns the key of a tenant.
func Tenant(name string) Key { return newKey(markTenant, []byte(name)) }

// Job returns the key of the job that has a sequence in a queue.
func Job(queue lineage.Lineage, seq uint64) Key {
	return newKey(markJob, fmt.Append(nil, queue.IDOf(seq), " ", seq))
}

// ID returns the key of a tenant's jobs with an ID.
func ID(tenant, id string) Key { return Name(jobs.IDName(tenant, id)) }

// Name is ID for a jobs.Job.ID.
func Name(id jobs.Name) Key { return newKey(markJob, id[:]) }

// A TenantTag is a part of a tenant's Key, for rows that must be small.
type TenantTag uint64

// TagOf returns the tag of a tenant.
func TagOf(tenant string) TenantTag { return Tenant(tenant).tag() }

// Bytes returns the tag as a part of a row's key.
func (t TenantTag) Bytes() []byte { return binary.BigEndian.AppendUint64(nil, uint64(t)) }

func (k Key) tag() TenantTag { return TenantTag(binary.BigEndian.Uint64(k[1:])) }

// Marks has the time of the latest erasure of each key, in nanoseconds of cluster time.
type Marks map[Key]int64

// CountTenants returns how many of the marks are those of tenants.
func (m Marks) CountTenants() (count int) {
	for key := range m {
		if key[0] == markTenant {
			count++
		}
	}
	return count
}

// ByTag returns the times of the tenants' marks.
func (m Marks) ByTag() map[TenantTag]int64 {
	times := make(map[TenantTag]int64)
	for key, erased := range m {
		if key[0] == markTenant {
			times[key.tag()] = erased
		}
	}
	return times
}

// After returns the marks from after a time.
func (m Marks) After(at int64) Marks {
	later := make(Marks)
	for key, erased := range m {
		if erased > at {
			later[key] = erased
		}
	}
	return later
}

// Covers reports whether a job, schedule, dead letter or record of a queue was erased.
func (m Marks) Covers(queue lineage.Lineage, job *jsapi.JobInfo) bool {
	if len(m) == 0 {
		return false
	}
	published, id := job.Published.UnixNano(), job.ID
	if id == "" {
		id = defaultid.Format(job.Seq, published)
	}
	latest := max(m[Tenant(job.Tenant)], m[Job(queue, job.Seq)], m[ID(job.Tenant, id)])
	for _, earlier := range job.RedrivenFrom {
		latest = max(latest, m[Job(queue, earlier)])
	}
	return latest != 0 && published <= latest
}
