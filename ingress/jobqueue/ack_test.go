package jobqueue

import (
	"testing"
	"time"
)

func TestANumberAloneIsNoDelayOfANak(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]time.Duration{" 2d": 48 * time.Hour, " 5 min": 5 * time.Minute, " 503": 0, "": 0, " failed": 0} {
		if got, ok := parseNakDelay([]byte(arg)); got != want || ok != (want > 0) {
			t.Errorf("-NAK%s: delay %v (%t), want %v", arg, got, ok, want)
		}
	}
}
