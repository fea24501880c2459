package transport

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestBorrowedConnectionGetsMoreTimeOnlyAfterTwoFreezes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c borrowedConn
		var limits []time.Duration
		for range 6 {
			limits = append(limits, c.SilenceLimit())
			c.noteFreeze()
			synctest.Sleep(time.Minute)
		}
		synctest.Sleep(recentReconnect)
		if got := fmt.Sprint(append(limits, c.SilenceLimit())); got != "[8s 8s 16s 32s 1m4s 1m4s 8s]" {
			t.Fatalf("the limits are %s", got)
		}
	})
}
