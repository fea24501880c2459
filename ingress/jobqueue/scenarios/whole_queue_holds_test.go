package scenarios_test

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const rowHold = 25

// holds returns the ends of the stored holds that still apply, by tenant. That of the whole consumer has the empty key.
func (x *storedIndex) holds() map[string]uint64 {
	ends, current := map[string]uint64{}, uint64(0)
	for _, row := range x.rows[rowHold] {
		value := fields(row.value)
		until, generation := value.number(), value.number()
		if len(row.key) == 0 {
			current = generation
		}
		if generation == current && until > max(x.clock, uint64(time.Now().UnixNano())) {
			ends[string(row.key)] = until
		}
	}
	return ends
}

// compareHolds checks that no job has started under a hold that both recounts have.
func (r *queueTrial) compareHolds(before *recount) {
	for name, x := range r.last.indexes {
		old := before.indexes[name]
		if old == nil {
			continue
		}
		earlier, later := old.holds(), x.holds()
		lasts := func(key string) bool { return later[key] != 0 && earlier[key] == later[key] }
		for seq, job := range x.jobs {
			started := job.place == "lease" && (old.jobs[seq] == nil || old.jobs[seq].consumerSeq != job.consumerSeq)
			held := lasts("") || lasts(string(job.tenant[:]))
			r.last.expect(!started || !held, "%s has delivered job %d during a hold", name, seq)
		}
	}
}

// checkHolds compares the holds in a consumer's info with its rows.
func (r *queueTrial) checkHolds(x *storedIndex, got *jsapi.Holds) {
	stored, reported := x.holds(), 0
	if got != nil {
		reported = got.TenantCount
		if !got.Until.IsZero() {
			reported++
		}
		for _, hold := range got.Tenants {
			if name := jobs.TenantName(hold.Tenant); stored[string(name[:])] != uint64(hold.Until.UnixNano()) {
				r.fail("%s reports the hold %+v, which is not stored", x.name, hold)
			}
		}
	}
	if reported != len(stored) {
		r.fail("%s reports the holds %+v, but %d are stored", x.name, got, len(stored))
	}
}
