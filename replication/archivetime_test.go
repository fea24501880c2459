package replication

import (
	"testing"

	"github.com/holdfast-mq/holdfast/replication/clock"
)

func TestReadingsRiseUnlessTheClockWasSetFarBack(t *testing.T) {
	t.Parallel()
	const start, tolerance = int64(1e18), int64(clock.DefaultTolerance)
	var r risingTime
	for _, step := range []struct{ reading, want int64 }{
		{start, start},
		{start, start + 1},
		{start + 1 - tolerance, start + 2},
		{start + 1 - tolerance, start + 1 - tolerance},
		{start + 9, start + 9},
	} {
		if got := r.next(step.reading); got != step.want {
			t.Errorf("the reading %d gives %d, want %d", step.reading, got, step.want)
		}
	}
}
