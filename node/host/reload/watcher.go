package reload

import (
	"context"
	"crypto/sha256"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

const (
	pollEvery = 5 * time.Second
	// retryPolls is how many polls pass before a failed load is repeated. A certificate may become valid meanwhile.
	retryPolls = 10
)

// A Watcher loads files on request, and when they have changed.
type Watcher struct {
	fingerprint func() string
	load        func() error
	failed      atomic.Bool

	mu             sync.Mutex
	loaded, polled string // the fingerprints at the last load and the last poll
	polls          int    // since the last load
}

// NewWatcher returns a Watcher of the files that fingerprint identifies. Call it before they are first read, so that it
// misses no change.
func NewWatcher(fingerprint func() string, load func() error) *Watcher {
	return &Watcher{fingerprint: fingerprint, load: load, loaded: fingerprint()}
}

// Load loads the files now.
func (w *Watcher) Load() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.loaded, w.polls = w.fingerprint(), 0
	err := w.load()
	w.failed.Store(err != nil)
	return err
}

// Failed reports whether the last load has failed.
func (w *Watcher) Failed() bool { return w.failed.Load() }

// Run polls the files until ctx ends.
func (w *Watcher) Run(ctx context.Context, log *zap.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pollEvery):
		}
		if !w.pollFiles() {
			continue
		}
		if err := w.Load(); err == nil {
			log.Info("reloaded", zap.String("cause", "a file has changed"))
		} else if ctx.Err() == nil {
			log.Error("reload failed; each file named here keeps its previous settings", zap.Error(err))
		}
	}
}

// pollFiles reports whether a load is due. The files must be the same in two polls, because a half-written one can be valid.
func (w *Watcher) pollFiles() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	previous := w.polled
	w.polled = w.fingerprint()
	w.polls++
	retryDue := w.Failed() && w.polls >= retryPolls
	return w.polled == previous && (w.polled != w.loaded || retryDue)
}

// Fingerprint identifies the contents of files. It reads only regular ones, because a pipe can be read only once.
func Fingerprint(paths ...string) string {
	var sums []byte
	for _, path := range paths {
		var content []byte
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			content, _ = smallfile.Read(path) // the load reports the error
		}
		sum := sha256.Sum256(content)
		sums = append(sums, sum[:]...)
	}
	return string(sums)
}
