package outbox

import (
	"io"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// Within each warnPeriod, a logger prints a warning once, and at most maxWarnings different ones.
const (
	warnPeriod  = 30 * time.Second
	maxWarnings = 50
)

// A logger is safe for concurrent use.
type logger struct {
	mu     sync.Mutex
	w      io.Writer
	since  time.Time
	warned map[string]bool
}

func (l *logger) line(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	natsclient.Line(l.w, format, args...)
}

// warn reports a failure that is retried.
func (l *logger) warn(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) > warnPeriod {
		l.since, l.warned = time.Now(), map[string]bool{}
	}
	if !l.warned[text] && len(l.warned) < maxWarnings {
		l.warned[text] = true
		natsclient.Line(l.w, "Warning: %s", text)
	}
}
