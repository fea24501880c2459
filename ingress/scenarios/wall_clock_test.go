package scenarios_test

import (
	"testing"
	"time"
	"unsafe"

	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// stepped is t as a wall clock that was moved by d would have read it: the reading of the
// monotonic clock stays.
func stepped(t time.Time, d time.Duration) time.Time {
	moved := t.Add(d)
	// A time.Time begins with its wall clock, the reading of the monotonic one follows.
	type layout struct {
		wall uint64
		ext  int64
	}
	(*layout)(unsafe.Pointer(&moved)).ext = (*layout)(unsafe.Pointer(&t)).ext
	return moved
}

// TestWallClockStepsMoveNoArrival: for how long a request has waited is not the wall clock's
// business. Virtual time has no monotonic clock apart from the wall clock, so this is real time.
func TestWallClockStepsMoveNoArrival(t *testing.T) {
	t.Parallel()
	e := &leader.Group{Began: time.Now()}
	for _, step := range []time.Duration{time.Hour, -time.Hour, 365 * 24 * time.Hour, -365 * 24 * time.Hour} {
		for _, waited := range []time.Duration{0, time.Second, time.Minute} {
			at := stepped(e.Began.Add(waited), step)
			if got := at.UnixNano() - e.Began.UnixNano(); got != int64(step+waited) {
				t.Fatalf("a step of %v moves the wall clock by %v", step, time.Duration(got))
			}
			if got := e.Arrived(at); got != int64(waited) {
				t.Errorf("a step of %v: arrived %v after the begin, want %v", step, time.Duration(got), waited)
			}
		}
	}
}
