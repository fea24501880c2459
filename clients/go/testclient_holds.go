package holdfast

import (
	"strings"
	"time"
)

// memoryHolds has the ends of a test client's holds, by queue.
type memoryHolds map[string]map[holdTarget]time.Time

type holdTarget struct{ scope, tenant string }

// add applies the header of a job's reply. The hold of a limit is stored, but holds no job back.
func (h memoryHolds) add(job *memoryJob, header string, now time.Time, limits memoryLimits) {
	scope, span, _ := strings.Cut(header, " ")
	if scope == scopeLimit && !limits.cover(job.task) {
		scope = scopeTenant
	}
	target := holdTarget{scope: scope}
	if scope == scopeTenant {
		target.tenant = job.Tenant
	}
	if h[job.queue] == nil {
		h[job.queue] = map[holdTarget]time.Time{}
	}
	h[job.queue][target] = laterOf(h[job.queue][target], now.Add(min(parseDuration(span), time.Hour)))
}

func (h memoryHolds) until(job *memoryJob) time.Time {
	ends := h[job.queue]
	return laterOf(ends[holdTarget{scope: scopeQueue}], ends[holdTarget{scopeTenant, job.Tenant}])
}
