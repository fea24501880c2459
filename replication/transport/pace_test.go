package transport

import (
	"testing"
	"time"
)

func TestPacerSharesTheRateAndYieldsToRepairs(t *testing.T) {
	const chunk, rate, keepAlive = 100, 1000, 2 * time.Second
	var p pacer
	now := time.Unix(1000, 0)
	// Chunks that are due at once, as those of several transfers, queue up behind one chunk of credit.
	for i, want := range []time.Duration{0, 0, 100 * time.Millisecond, 200 * time.Millisecond} {
		if got := p.reserve(now, chunk, rate, keepAlive); got != want {
			t.Errorf("chunk %d waits %v, want %v", i, got, want)
		}
	}
	if got := p.reserve(now, chunk, 0, keepAlive); got != 0 {
		t.Errorf("a repair waits %v", got)
	}
	if got := p.reserve(now.Add(urgentFor/2), chunk, rate, keepAlive); got != keepAlive {
		t.Errorf("during a repair a chunk waits %v, want %v", got, keepAlive)
	}
	if got := p.reserve(now.Add(urgentFor), chunk, rate, keepAlive); got != 0 {
		t.Errorf("after the repair a chunk waits %v", got)
	}
}
