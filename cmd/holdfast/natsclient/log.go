package natsclient

import (
	"io"
	"sync"
	"time"
)

// Within each warnPeriod, a Logger prints a warning once, and at most maxWarnings different ones.
const (
	warnPeriod  = 30 * time.Second
	maxWarnings = 50
)

// A Logger writes the log of a command that retries for ever. It is safe for concurrent use.
type Logger struct {
	Out io.Writer

	mu     sync.Mutex
	since  time.Time
	warned map[string]bool
}

// Line prints a line.
func (l *Logger) Line(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	Line(l.Out, format, args...)
}

// Warn reports a failure that is retried.
func (l *Logger) Warn(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) > warnPeriod {
		l.since, l.warned = time.Now(), map[string]bool{}
	}
	if !l.warned[text] && len(l.warned) < maxWarnings {
		l.warned[text] = true
		Line(l.Out, "Warning: %s", text)
	}
}
