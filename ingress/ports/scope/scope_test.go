package scope

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCloseInterruptsSleepAndWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, slept := New(), 0
		s.Go(func() {
			for Sleep(s.Ctx, time.Minute) {
				slept++
			}
			slept = -slept
		})
		<-time.After(150 * time.Second)
		s.Close()
		if slept != -2 {
			t.Errorf("got %d, want -2: two full sleeps, then the end of the goroutine", slept)
		}
	})
}
