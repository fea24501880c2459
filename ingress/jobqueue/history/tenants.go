package history

import (
	"bytes"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

const (
	// maxTenants is how many tenants a history lists.
	maxTenants = 10_000
	// A new tenant starts a sweep if the history has had sweepEvery records since the last one. That deletes up to
	// sweepEvery rows.
	sweepEvery = 1024
	// otherTenants is the one entry that stands for all tenants beyond maxTenants.
	otherTenants = ""
)

// tenants lists the tenants of the records that have an ID or a message ID. The keys of both include the tenant, so a
// search across tenants has to try each one. A tenant costs one row, and its later records cost no read or write.
type tenants struct {
	planned *plan.Stream
	rows    *plan.JobRows
	// lastSeqs has, for each listed tenant, a sequence above which it has no record. It is nil until the rows are read.
	lastSeqs map[string]*uint64
	sweptSeq uint64 // the stream's last sequence at the last sweep
}

func tenantKey(tenant string) []byte { return append([]byte{rowkind.HistoryTenant}, tenant...) }

// reset discards what is in memory.
func (t *tenants) reset() { *t = tenants{planned: t.planned, rows: t.rows} }

func (t *tenants) load() {
	if t.lastSeqs != nil {
		return
	}
	t.lastSeqs = make(map[string]*uint64)
	for from, to := []byte{rowkind.HistoryTenant}, []byte{rowkind.HistoryTenant + 1}; bytes.Compare(from, to) < 0; {
		from = t.rows.Scan(from, to, maxTenants, func(key, _ []byte) {
			t.lastSeqs[string(key[1:])] = new(t.planned.State().LastSeq)
		})
	}
}

// add notes that the stream's last record belongs to a tenant.
func (t *tenants) add(tenant string) {
	t.load()
	last := t.lastSeqs[tenant]
	if last == nil {
		t.sweep()
		if len(t.lastSeqs) >= maxTenants {
			tenant = otherTenants
		}
		last = t.lastSeqs[tenant]
		if last == nil {
			last = new(uint64)
			t.lastSeqs[strings.Clone(tenant)] = last
			t.rows.Put(tenantKey(tenant), nil)
		}
	}
	*last = t.planned.State().LastSeq
}

// sweep forgets tenants whose records have left the stream.
func (t *tenants) sweep() {
	state, deleted := t.planned.State(), 0
	if state.LastSeq-t.sweptSeq < sweepEvery {
		return
	}
	t.sweptSeq = state.LastSeq
	for tenant, last := range t.lastSeqs {
		if *last < state.FirstSeq && deleted < sweepEvery {
			delete(t.lastSeqs, tenant)
			t.rows.Delete(tenantKey(tenant))
			deleted++
		}
	}
}

// Tenants returns the tenants that may have a record with an ID, in no order. The list is not complete while the history
// has unpacked records, or of more than maxTenants tenants.
func (q *Queue) Tenants() (all []string, complete bool) {
	_, s := q.historyStream()
	if s == nil || s.State().Messages == 0 {
		return nil, true
	}
	x, ok := s.Indexer().(*index)
	oldest := s.Next(0)
	if !ok || oldest == nil {
		return nil, false
	}
	// If the oldest record has no row of its own, it is packed, and so are all later records.
	complete = getNumber(x.rows, referenceOf(oldest).seqKey()) != oldest.Seq
	x.tenants.load()
	for tenant, last := range x.tenants.lastSeqs {
		switch {
		case *last < oldest.Seq:
		case tenant == otherTenants:
			complete = false
		default:
			all = append(all, tenant)
		}
	}
	return all, complete
}
