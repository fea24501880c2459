package worker

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// tolerateFor is how long requests may fail before the worker is not ready. It covers a usual election.
	tolerateFor = 3 * time.Second
	// minAbandoned is the limit of abandoned handlers for a worker with fewer slots than that.
	minAbandoned = 10
)

var errStarting = errors.New("the worker is starting")

// A requestKind is a request whose failures show that the worker cannot take jobs.
type requestKind int

const (
	infoRequest requestKind = iota
	pullRequest
	requestKinds
)

// readiness decides whether the worker can take jobs, and reports each change. It is safe for concurrent use.
type readiness struct {
	onChange     func(error)
	maxAbandoned int64
	abandoned    atomic.Int64 // handlers that are still running
	failing      atomic.Bool  // lets a delivery skip the lock

	mu       sync.Mutex
	since    [requestKinds]time.Time // the first of the consecutive failures
	causes   [requestKinds]error     // set after tolerateFor
	reported error
}

func newReadiness(cfg *Config) *readiness {
	r := &readiness{onChange: cfg.OnReady, maxAbandoned: int64(max(cfg.Concurrency, minAbandoned)), reported: errStarting}
	if r.onChange == nil {
		r.onChange = func(cause error) {
			if cause != nil {
				cfg.OnError(fmt.Errorf("cannot take jobs: %w", cause))
			}
		}
	}
	return r
}

// noteResult records the result of a request.
func (r *readiness) noteResult(kind requestKind, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil:
		r.since[kind], r.causes[kind] = time.Time{}, nil
	case r.since[kind].IsZero():
		r.since[kind] = time.Now()
	case time.Since(r.since[kind]) >= tolerateFor:
		r.causes[kind] = cmp.Or(r.causes[kind], err)
	}
	r.failing.Store(r.since != [requestKinds]time.Time{})
	r.reportChange()
}

// noteServed records that the consumer's leader has served a pull, which outweighs all earlier failures.
func (r *readiness) noteServed() {
	if r.isFailing() {
		r.noteResult(infoRequest, nil)
		r.noteResult(pullRequest, nil)
	}
}

func (r *readiness) isFailing() bool { return r.failing.Load() }

func (r *readiness) addAbandoned(delta int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.abandoned.Add(delta)
	r.reportChange()
}

func (r *readiness) atAbandonedLimit() bool { return r.abandoned.Load() >= r.maxAbandoned }

// reportChange reports only the first cause of an outage.
func (r *readiness) reportChange() {
	cause := cmp.Or(r.causes[:]...)
	if r.atAbandonedLimit() {
		cause = ErrAbandoned
	}
	if (cause == nil) != (r.reported == nil) || errors.Is(cause, ErrAbandoned) != errors.Is(r.reported, ErrAbandoned) {
		r.reported = cause
		r.onChange(cause)
	}
}
