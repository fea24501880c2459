package holdfast

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBorrowedConnectionGetsMoreTimeOnlyAfterTwoFreezes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c borrowedConn
		var limits []time.Duration
		for range 6 {
			limits = append(limits, c.silenceLimit())
			c.noteFreeze()
			pass(time.Minute)
		}
		pass(recentReconnect)
		equal(t, append(limits, c.silenceLimit()), "[8s 8s 16s 32s 1m4s 1m4s 8s]")
	})
}
