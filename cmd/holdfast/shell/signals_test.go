package shell

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestASignalWithinASecondOfTheLastIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 4)
		defer close(signals)
		distinct := WithoutCopies(signals, time.Second)
		for i, want := range []int{1, 1, 2, 2} {
			signals <- syscall.SIGTERM
			<-time.After(600 * time.Millisecond)
			if len(distinct) != want {
				t.Fatalf("%d of %d signals were forwarded, want %d", len(distinct), i+1, want)
			}
		}
	})
}
