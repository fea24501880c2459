package transport

import (
	"slices"
	"testing"
	"testing/synctest"
)

func TestSenderWaitsForWokenGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		lane := Coalescer[*part]{Limit: new(Conn).PackLimit, Woken: &Latch{}, Send: func(parts []*part) {
			sizes = append(sizes, len(parts))
		}}
		lane.Woken.Add(3)
		for range 3 {
			lane.Add(&part{})
			synctest.Wait()
			if len(sizes) > 0 {
				t.Fatalf("sent %v before the goroutines had run", sizes)
			}
			lane.Woken.Add(-1)
		}
		synctest.Wait()
		if !slices.Equal(sizes, []int{3}) {
			t.Fatalf("sent %v, want one message of 3", sizes)
		}
	})
}
