package groupcommit

import (
	"strings"
	"testing"
	"time"
)

func TestAcksWaitOnlyAmongSteadyEnqueues(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	// A word is an envelope, which stores, leases or finishes jobs. The last one is open.
	steady := strings.Repeat("sl slf ", 4)
	for name, test := range map[string]struct {
		envelopes    string
		commit, wait time.Duration
	}{
		"steady enqueues":         {steady + "f", ms, ms},
		"slow commits":            {steady + "f", 10 * ms, 2 * ms},
		"quick commits":           {steady + "f", ms / 2, 0},
		"the enqueue has arrived": {steady + "fs", ms, 0},
		"a worker awaits a job":   {steady + "fl", ms, 0},
		"other requests":          {steady + "-", ms, 0},
		"the enqueues have ended": {steady + "f f f", ms, 0},
		"one job at a time":       {strings.Repeat("sl f ", 20), ms, 0},
	} {
		var now time.Duration
		policy := New(func() time.Duration { return now })
		notes := map[rune]func(){'s': policy.Acks.JobStored, 'l': policy.Acks.JobLeased, 'f': policy.Acks.JobFinished, '-': func() {}}
		held := false
		for i, envelope := range strings.Fields(test.envelopes) {
			if i > 0 {
				proposed := policy.Proposed()
				now += test.commit
				policy.Applied(proposed, 1)
			}
			for _, action := range envelope {
				notes[action]()
			}
			held = policy.Hold(Pipeline{})
		}
		wait, _ := policy.Remaining()
		now += wait
		if stillHeld := policy.Hold(Pipeline{}); wait != test.wait || held != (wait > 0) || stillHeld {
			t.Errorf("%s: held %v for %v, and then %v; want a wait of %v", name, held, wait, stillHeld, test.wait)
		}
	}
}
