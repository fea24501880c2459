package lifecycle

import (
	"testing"
	"time"
)

func TestANodeIsNotReadyBetweenTwoChecks(t *testing.T) {
	t.Parallel()
	s := NewState()
	for _, step := range []struct{ why, want string }{
		{"", "the node is starting"},
		{"a vote is moving", "a vote is moving"},
		{"", "a vote is moving"},
		{"group 1 lacks a copy", "group 1 lacks a copy"},
		{"", "group 1 lacks a copy"},
	} {
		if delayed := s.delayReadiness(step.why); delayed != (step.why != "") || s.Transition() != step.want {
			t.Fatalf("after %q: delayed=%t with %q, want %q", step.why, delayed, s.Transition(), step.want)
		}
	}
	s.markReady()
	if why := s.Transition(); why != "" {
		t.Errorf("not ready after the last check: %s", why)
	}
}

func TestAnAbsenceIsExpectedOnlyForAWhile(t *testing.T) {
	t.Parallel()
	var r restarts
	started := time.Now()
	check := func(id string, at time.Duration, want bool) {
		t.Helper()
		if got := r.isAbsenceExpected(id, started, started.Add(at)); got != want {
			t.Errorf("absence of %s after %v: expected=%t, want %t", id, at, got, want)
		}
	}
	check("silent", startGrace-1, true)
	check("silent", startGrace, false)

	r.recordPhase("up", phaseRunning, started)
	check("up", returnGrace, false)

	r.recordPhase("stopped", phaseStopping, started)
	r.recordFirst("stopped", phaseRunning, started) // a reply that the notice overtook
	check("stopped", restartGrace-1, true)
	check("stopped", restartGrace, false)

	r.recordPhase("stopped", phaseRunning, started.Add(time.Minute))
	check("stopped", time.Minute+returnGrace, false)
	check("up", time.Minute, false)
}
