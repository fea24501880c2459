package request

import (
	"testing"
	"time"
)

// TestDeadlinesAreOfTheSharedTime: the node that finishes a request may have another wall
// clock than the one that it came to.
func TestDeadlinesAreOfTheSharedTime(t *testing.T) {
	t.Parallel()
	const holdFor = 4 * time.Second
	for _, off := range []time.Duration{0, time.Hour, -time.Hour} {
		shared := func() int64 { return time.Now().Add(off).UnixNano() }
		s := Clock{Now: shared, HoldFor: holdFor}
		before, d, after := shared(), s.Deadline(time.Now().Add(-time.Second)), shared()
		want := int64(holdFor - time.Second)
		const slack = int64(time.Minute) // the clocks are read one after the other; a wrong one is an hour off
		if d < before+want-slack || d > after+want+slack {
			t.Errorf("shared time off by %v: a deadline %v from now, want %v", off, time.Duration(d-before), time.Duration(want))
		}
	}
}
