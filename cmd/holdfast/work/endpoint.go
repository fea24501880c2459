package work

import (
	"errors"
	"math"
	"sync"
	"time"
)

const (
	// While an endpoint is down, the time between two requests doubles from minProbePause to maxProbePause.
	minProbePause = time.Second
	maxProbePause = 10 * time.Second
	// A Retry-After pauses the whole worker for at most maxPause. Above maxLonePause, it takes the replies to two jobs.
	maxPause     = time.Hour
	maxLonePause = time.Minute
	// After plainProbes, each probe waits up to searchTime for a job that has not failed yet.
	plainProbes = 3
	searchTime  = time.Second
	// maxFailed bounds the failed jobs that are remembered. Some end elsewhere, and are never seen again.
	maxFailed = 10_000
)

// A health is the state of an endpoint, as one request found it.
type health int

const (
	unknown     health = iota // the request was cancelled
	up                        // it replied, also with an error of its own
	failing                   // the endpoint or the job is to blame: 429, 502 to 504, or no reply
	unreachable               // there was no connection, so the job is not to blame
)

// An endpoint is the circuit breaker of a webhook. It paces the requests, and decides which failures use an attempt.
//
// The endpoint is down if it is unreachable, or if two jobs have begun to fail since the last request that found it up. A
// job that has failed before that request is probably the cause itself, and is no evidence.
type endpoint struct {
	log func(format string, args ...any)

	mu       sync.Mutex
	running  int
	requests uint64            // numbers the requests in the order of their starts
	lastUp   uint64            // the latest request that found the endpoint up
	failed   map[uint64]uint64 // the first request that failed, by the job's sequence

	pause        time.Duration // between probes; 0 while requests are not paced
	pausedAfter  uint64        // the last request before the pacing began
	resumedAfter uint64        // the last request before it ended
	nextProbe    time.Time
	searchUntil  time.Time // zero until the due probe has passed over a job
	retryAt      time.Time // by Retry-After; no success ends it early

	unreachableAt time.Time // zero once a later request has had a connection
}

// limit returns how many jobs may run now.
func (e *endpoint) limit() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.waiting():
		return 0
	case e.pause > 0:
		return e.running + 1
	}
	return math.MaxInt
}

// check fails while requests get no connection. Only jobs probe the endpoint, so without them the failure expires.
func (e *endpoint) check() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.unreachableAt) < 3*maxProbePause {
		return errors.New("the endpoint of --url is unreachable")
	}
	return nil
}

func (e *endpoint) waiting() bool {
	awaitsProbe := e.pause > 0 && time.Now().Before(e.nextProbe)
	return time.Now().Before(e.retryAt) || awaitsProbe
}

// begin numbers the request for a job. It returns 0 if the job must go back to the queue instead, and for how long.
func (e *endpoint) begin(seq uint64) (request uint64, snooze time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.waiting() {
		return 0, 0
	}
	// Otherwise a few bad jobs of a high priority would get every probe, and look like an outage forever.
	if e.pause > 0 && e.requests >= e.pausedAfter+plainProbes && e.failed[seq] != 0 {
		if e.searchUntil.IsZero() {
			e.searchUntil = time.Now().Add(searchTime)
		}
		if time.Now().Before(e.searchUntil) {
			return 0, 2 * searchTime
		}
	}
	if e.pause > 0 {
		e.pause = min(2*e.pause, maxProbePause)
		e.nextProbe, e.searchUntil = time.Now().Add(e.pause), time.Time{}
	}
	e.running++
	e.requests++
	return e.requests, 0
}

// end records the result of a request, with the reply's Retry-After or 0. It reports whether a failure is the job's own.
func (e *endpoint) end(request, seq uint64, h health, retryAfter time.Duration) (own bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.running--
	switch h {
	case unknown:
	case up:
		e.unreachableAt = time.Time{}
		delete(e.failed, seq)
		e.lastUp = max(e.lastUp, request)
		if e.pause > 0 && request > e.pausedAfter {
			e.pause, e.resumedAfter = 0, e.requests
			e.log("The endpoint accepts requests again.")
		}
	case failing:
		e.unreachableAt = time.Time{}
		return e.noteFailure(request, seq, retryAfter)
	case unreachable:
		e.unreachableAt = time.Now()
		e.slowDown()
	}
	return h != unreachable
}

func (e *endpoint) noteFailure(request, seq uint64, retryAfter time.Duration) (own bool) {
	if e.failed == nil || len(e.failed) == maxFailed {
		e.failed = map[uint64]uint64{}
	}
	if e.failed[seq] == 0 {
		e.failed[seq] = request
	}
	recent := 0
	for _, first := range e.failed {
		if first > e.lastUp {
			recent++
		}
	}
	down, suspect := recent > 1, e.failed[seq] < e.lastUp
	shortPauseOfHealthyJob := !suspect && retryAfter <= maxLonePause
	heeded := retryAfter > 0 && (down || shortPauseOfHealthyJob)
	if down || heeded {
		e.slowDown()
	}
	if pause := min(retryAfter, maxPause); heeded && pause > time.Until(e.retryAt) {
		if !time.Now().Before(e.retryAt) {
			e.log("Pausing for %s, as the endpoint asks.", pause)
		}
		e.retryAt = time.Now().Add(pause)
		e.pause, e.nextProbe = minProbePause, e.retryAt
	}
	// A job's first failure may be the start of an outage. Only the next requests can show that.
	return !down && request > e.resumedAfter && (suspect || e.failed[seq] != request)
}

func (e *endpoint) slowDown() {
	if e.pause == 0 {
		e.log("Warning: the endpoint is down or busy. Probing it with one job at a time; jobs keep their attempts.")
		e.pause, e.pausedAfter = minProbePause, e.requests
		e.nextProbe, e.searchUntil = time.Now().Add(e.pause), time.Time{}
	}
}
