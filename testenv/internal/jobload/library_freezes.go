package jobload

import (
	"maps"
	"strconv"
	"time"
)

// These agree with testenv/clients/programs/load, whose worker freezes for more than two such leases.
const (
	quickLease = 4 * time.Second
	quickSlots = 2
)

// freezes follows the starts of the quick jobs, which have keys and are leased ahead.
type freezes struct {
	// latest has the highest sequence that has started for each key, and atThaw had that when the last freeze ended.
	latest, atThaw map[string]uint64
	stale          int
}

// apply reports whether the event is one of those that it follows.
func (f *freezes) apply(r *Result, event, key, worker, value string) bool {
	switch event {
	case "thawed":
		r.Freezes++
		f.atThaw, f.stale = maps.Clone(f.latest), 0
	case "began":
		seq, _ := strconv.ParseUint(value, 10, 64)
		f.latest[key] = max(f.latest[key], seq)
		if worker != "freezing" || seq >= f.atThaw[key] {
			break
		}
		f.stale++
		if f.stale > quickSlots { // a job that had a slot may have been frozen just before its first statement
			r.add("library stale start", "after a freeze, job %d of key %s started behind job %d", seq, key, f.atThaw[key])
		}
	default:
		return false
	}
	return true
}
