package lifecycle

import (
	"testing"
	"time"
)

func TestAnAbsenceIsExpectedOnlyForAWhile(t *testing.T) {
	t.Parallel()
	var r restarts
	started := time.Now()
	check := func(id string, at time.Duration, want bool) {
		t.Helper()
		if got := r.expected(id, started, started.Add(at)); got != want {
			t.Errorf("absence of %s after %v: expected=%t, want %t", id, at, got, want)
		}
	}
	check("silent", startGrace-1, true)
	check("silent", startGrace, false)

	r.record("up", phaseRunning, started)
	check("up", returnGrace, false)

	r.record("stopped", phaseStopping, started)
	r.recordFirst("stopped", phaseRunning, started) // a reply that the notice overtook
	check("stopped", restartGrace-1, true)
	check("stopped", restartGrace, false)

	r.record("stopped", phaseRunning, started.Add(time.Minute))
	check("stopped", time.Minute+returnGrace, false)
	check("up", time.Minute, false)
}
