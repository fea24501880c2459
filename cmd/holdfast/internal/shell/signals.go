package shell

import (
	"os"
	"time"
)

// WithoutCopies forwards signals until their channel is closed, but drops those that closely follow another. A signal to a
// process group arrives twice if a parent such as npm or timeout forwards its own.
func WithoutCopies(signals <-chan os.Signal, window time.Duration) <-chan os.Signal {
	distinct := make(chan os.Signal, cap(signals))
	go func() {
		var last time.Time
		for signal := range signals {
			if time.Since(last) >= window {
				last = time.Now()
				distinct <- signal
			}
		}
	}()
	return distinct
}
