package scenarios_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// This file adds purges, bulk cancels and their undo to a queueTrial.

// removeJobs removes some or all jobs, and often undoes that at once.
func (r *queueTrial) removeJobs() {
	seqs := []uint64{r.seq(), r.seq()}
	if r.oneIn(3) {
		seqs = slices.Collect(maps.Keys(r.last.jobs))
	}
	r.request("JOB.BULK.S", m{
		"action": pick(r, "purge", "cancel"), "seqs": seqs, "children": !r.oneIn(4),
		"removal": m{
			"token": fmt.Sprint(r.rng.Uint64()), "permanent": r.oneIn(8), "everything": r.oneIn(3), "skip_failure_tasks": true,
		},
	})
	if r.oneIn(2) {
		r.check()
		r.undo()
	}
}

func (r *queueTrial) undo() {
	newest := r.last.removals.Last
	r.request("JOB.UNDO.S", m{"removals": []uint64{newest, max(newest, 2) - r.rng.Uint64N(2)}})
}

// expireRemovals drops the jobs of all removals.
func (r *queueTrial) expireRemovals() {
	r.request("JOB.CONFIGURE.S", m{"queue": m{jsapi.MetaKeepRemoved: "0s"}})
	pass(2 * time.Second)
}

// checkRemovals checks that each removal counts its kept jobs, and that only those hold names.
func (r *recount) checkRemovals(rows []row, kept map[uint64]bool) {
	stated, found := map[uint64]uint64{}, map[uint64]uint64{}
	var total uint64
	for _, row := range rows {
		switch value := fields(row.value); row.key[0] {
		case rowkind.KeptMember:
			found[removal.NumberOf(binary.BigEndian.Uint64(row.key[1:]))]++
		case rowkind.KeptName:
			seq := value.number()
			r.expect(kept[seq], "job %d is not kept, but has a name", seq)
		case rowkind.RemovalState:
			r.expect(json.Unmarshal(row.value, &r.removals) == nil, "the state of the removals is %q", row.value)
		case rowkind.Removal:
			var one removal.Removal
			r.expect(json.Unmarshal(row.value, &one) == nil, "a removal is %q", row.value)
			stated[one.Number] = one.Kept
			total += one.Kept
		}
	}
	maps.DeleteFunc(stated, func(_, count uint64) bool { return count == 0 })
	maps.DeleteFunc(found, func(number, _ uint64) bool { return number <= r.removals.Dropped })
	r.expect(maps.Equal(stated, found) && total == r.removals.Jobs,
		"the removals count %v and %d jobs, but have %v", stated, r.removals.Jobs, found)
}
