package tenant

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestEraseWaitsAMinuteForHandlers(t *testing.T) {
	t.Parallel()
	for runs, fails := range map[time.Duration]bool{time.Minute: false, time.Minute + time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := awaitWorkers(t.Context(), io.Discard, []uint64{17}, func() (uint64, error) {
				if time.Since(start) < runs {
					return 1, nil
				}
				return 0, nil
			})
			namesJob := err != nil && strings.Contains(err.Error(), "jobs [17]")
			if namesJob != fails || time.Since(start) != time.Minute {
				t.Errorf("a handler that runs for %v: %v after %v", runs, err, time.Since(start))
			}
		})
	}
}
