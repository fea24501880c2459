package loop

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// leaderlessAfter is how long pulls or replies must fail before a worker is not ready. It covers an ordinary election.
const leaderlessAfter = 5 * time.Second

// ErrNoLeader is the problem of a worker whose requests get no answers, although its connection works.
var ErrNoLeader = errors.New("the queue does not answer; it may have no leader")

var (
	errStarting = errors.New("it is starting")
	errStopping = errors.New("it is shutting down")
)

// workerHealth has the reasons, other than its connection, why a worker takes no jobs.
type workerHealth struct {
	phase, abandoned, consumer, pulls, replies healthCondition
}

// Liveness returns an error if the worker has too many abandoned handlers, which only a restart ends.
func (w *Worker) Liveness() error { return w.health.abandoned.failure() }

// Readiness returns why the worker cannot take jobs, apart from the state of its connection, or nil.
func (w *Worker) Readiness() error {
	h := &w.health
	return cmp.Or(h.abandoned.failure(), h.phase.failure(), h.consumer.failure(), h.pulls.failure(), h.replies.failure())
}

// A healthCondition is a problem that is present or absent. The zero value is absent.
type healthCondition struct {
	present atomic.Bool // spares a healthy worker the lock

	mu   sync.Mutex
	err  error
	from time.Time
}

// set makes err the problem at once. A nil err ends it.
func (c *healthCondition) set(err error) { c.setAfter(0, err) }

// setAfter records err as the problem. It counts as a failure once some problem has been present for delay.
func (c *healthCondition) setAfter(delay time.Duration, err error) {
	if err == nil && !c.isSet() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if from := time.Now().Add(delay); c.err == nil || from.Before(c.from) {
		c.from = from
	}
	c.err = err
	c.present.Store(err != nil)
}

func (c *healthCondition) isSet() bool { return c.present.Load() }

func (c *healthCondition) failure() error { return c.failureFor(0) }

// failureFor returns the problem if it has been a failure for d.
func (c *healthCondition) failureFor(d time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil || time.Since(c.from) < d {
		return nil
	}
	return c.err
}

// watchHealth passes the worker's health to its owner, until the worker has stopped.
func (w *Worker) watchHealth() {
	for w.sleepUnlessStopped(tick) {
		err := w.conn.CheckHealth()
		if errors.Is(err, transport.ErrDisconnected) {
			err = fmt.Errorf("%w; the worker continues when it is back", err)
		}
		err = cmp.Or(err, w.Readiness())
		// If Run has returned meanwhile, its caller may have closed the connection.
		if !transport.IsClosed(w.stopped) && !errors.Is(err, errStarting) && !errors.Is(err, errStopping) {
			w.owner.NoteHealth(err)
		}
	}
}
