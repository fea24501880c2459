package loop

import "time"

// minFreeze is the longest pause that is an ordinary stall, however short the leases are.
const minFreeze = time.Second

// freezes notices that the process has stood still for so long that leases may have ended without its knowledge. The
// worker's mutex guards it.
type freezes struct{ seen, thawed time.Time }

// observe notes that the process runs. It must be called several times a second.
func (f *freezes) observe(now time.Time, ackWait time.Duration) {
	if !f.seen.IsZero() && elapsed(f.seen, now) > max(ackWait/2, minFreeze) {
		f.thawed = now
	}
	f.seen = now
}

// elapsed also counts the time for which the host was suspended, in which only the wall clock runs.
func elapsed(since, now time.Time) time.Duration { return max(now.Sub(since), now.Round(0).Sub(since)) }
