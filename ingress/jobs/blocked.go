package jobs

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// blockedCensus counts the blocked jobs of each tenant, in memory. No row has those counts, so the first request for them
// starts a scan of the key rows. From then on, the census follows the changes of the keys that the scan has passed.
type blockedCensus struct {
	byTenant map[Name]int64 // nil before the first request
	sum      uint64
	unread   []byte // the row at which the scan continues, or nil
}

func (kt *keyTable) countBlocked(e *entry) {
	kt.blocked++
	kt.census.follow(e, 1)
}

func (kt *keyTable) uncountBlocked(e *entry) {
	kt.blocked--
	kt.census.follow(e, -1)
}

func (c *blockedCensus) follow(e *entry, change int64) {
	if c.byTenant == nil {
		return
	}
	if c.unread == nil || bytes.Compare(e.key[:], c.unread[1:]) < 0 {
		c.add(e.lane.tenant, change)
	}
}

func (c *blockedCensus) add(tenant Name, change int64) {
	c.sum += uint64(change)
	c.byTenant[tenant] += change
	if c.byTenant[tenant] == 0 {
		delete(c.byTenant, tenant)
	}
}

// CountBlocked reads up to MaxStep keys, and reports whether TenantLoad now has all blocked jobs. It changes no rows. During
// a Rebuild it counts nothing, and returns true.
func (s *Scheduler) CountBlocked() (complete bool) {
	if s.rows.rebuilding() {
		return true
	}
	c := &s.keys.census
	if c.byTenant == nil {
		*c = blockedCensus{byTenant: map[Name]int64{}, unread: []byte{rowkind.Key}}
	}
	for n := 0; n < MaxStep && c.unread != nil; n++ {
		s.index.countNextKey()
	}
	return c.unread == nil
}

// countNextKey adds the next key to the census, or ends the scan if no blocked job is missing.
func (ix *jobIndex) countNextKey() {
	c := &ix.keys.census
	if c.sum == ix.keys.blocked {
		c.unread = nil
		return
	}
	rowKey, _, ok := ix.rows.seek(c.unread, []byte{rowkind.Key + 1})
	if !ok || len(rowKey) != 1+len(Name{}) {
		c.unread = nil
		return
	}
	key := Name(rowKey[1:])
	c.unread = keyAfter(c.unread, rowKey)
	row, _ := ix.keys.keyRow(key)
	owner, _ := ix.rows.jobRow(row.ownerSeq)
	if blocked := row.length + valueIf(owner.parked, 1); blocked > 0 {
		c.add(ix.tenantOfKey(key, &row), int64(blocked))
	}
}

func (ix *jobIndex) tenantOfKey(key Name, row *keyRow) Name {
	if l := ix.leases.byKey[key]; l != nil { // its job may have left the queue
		return l.lane.tenant
	}
	return ix.readJob(row.ownerSeq).Tenant
}
