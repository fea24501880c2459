package worker

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

func TestHoldWithoutADelayLastsASecond(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]string{-time.Minute: "queue 1s", 0: "queue 1s", time.Minute: "queue 1m0s"} {
		err := HoldQueue(errors.New("too many requests"), delay)
		hold, _ := errors.AsType[loop.HoldError](err)
		_, replacesBackoff := errors.AsType[loop.RetryError](err)
		if hold.Header != want || replacesBackoff != (delay > 0) {
			t.Errorf("delay %v: the hold is %q, and replaces the backoff: %v; want %q",
				delay, hold.Header, replacesBackoff, want)
		}
	}
}
