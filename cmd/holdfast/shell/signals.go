package shell

import (
	"os"
	"time"
)

// WithoutCopies forwards signals until their channel is closed, but drops those that closely follow another. A signal to a
// process group arrives twice if a parent such as npm or timeout forwards its own.
func WithoutCopies(signals <-chan os.Signal, window time.Duration) <-chan os.Signal {
	return filterSignals(signals, window, func(_, _ os.Signal) bool { return true })
}

// WithoutRepeats is WithoutCopies, but forwards a signal that differs from the last one.
func WithoutRepeats(signals <-chan os.Signal, window time.Duration) <-chan os.Signal {
	return filterSignals(signals, window, func(a, b os.Signal) bool { return a == b })
}

func filterSignals(signals <-chan os.Signal, window time.Duration, alike func(a, b os.Signal) bool) <-chan os.Signal {
	distinct := make(chan os.Signal, cap(signals))
	go func() {
		var last time.Time
		var previous os.Signal
		for signal := range signals {
			if time.Since(last) >= window || !alike(previous, signal) {
				last, previous = time.Now(), signal
				distinct <- signal
			}
		}
	}()
	return distinct
}
