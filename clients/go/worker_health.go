package holdfast

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// Health reports readiness. It returns nil if the client is connected and each of its workers can take jobs, and otherwise
// the cause. Busy slots and a paused queue are no failure. If [Client.Work] has stopped with an error, Health fails until
// another call works on its queues. It sends nothing, so a probe can call it often.
func (c *Client) Health() error {
	if c.isTestClient() {
		return nil
	}
	if err := cmp.Or(c.optionsErr, c.conn.CheckHealth()); err != nil {
		return errors.Join(fmt.Errorf("holdfast: %w", err), c.checkWorkers((*workerHealth).liveness))
	}
	return c.checkWorkers((*workerHealth).readiness)
}

// HealthHandler serves the probes /readyz and /livez, below any prefix. Each replies 200, or 503 with the cause as text.
//
// /readyz is [Client.Health]. /livez fails only if a restart would help: a worker has too many abandoned handlers, or
// [Client.Work] has stopped with an error. A running worker stays live through any outage.
func (c *Client) HealthHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		switch path.Base(r.URL.Path) {
		case "readyz":
			err = c.Health()
		case "livez":
			err = c.checkWorkers((*workerHealth).liveness)
		default:
			http.Error(w, "not found; use /readyz or /livez", http.StatusNotFound)
			return
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		_, _ = io.WriteString(w, "ok\n") // the prober may have left
	})
}

func (c *Client) checkWorkers(check func(*workerHealth) error) error {
	var problems []error
	for key, queue := range c.workers.Range {
		if h, ok := key.(*workerHealth); ok {
			if err := check(h); err != nil {
				problems = append(problems, fmt.Errorf("holdfast: the worker of %s takes no jobs: %w", queue, err))
			}
		}
	}
	for queue, err := range c.failedWorkers.Range {
		problems = append(problems, fmt.Errorf("holdfast: the worker of %s has stopped: %s", queue, err))
	}
	return errors.Join(problems...)
}

// logConnection returns a function that logs the events of the connection. Workers log its outages themselves.
func (c *Client) logConnection() func(transport.Event) {
	var log outageLog
	var connected time.Time
	return func(event transport.Event) {
		switch event.Kind {
		case transport.Connected:
			connected = time.Now()
			if log.recovered() {
				c.log().Info("holdfast: connected to NATS")
			}
		case transport.DialFailed:
			for range c.workers.Range {
				return
			}
			if log.isNew(event.Err) {
				c.log().Warn("holdfast: cannot connect to NATS; retrying", "error", event.Err)
			}
		case transport.Disconnected:
			if time.Since(connected) > transport.StableAfter {
				c.log().Info("holdfast: the NATS connection has ended; reconnecting", "error", event.Err)
			}
		case transport.Replaced:
			c.log().Warn("holdfast: replaced the NATS connection", "server", event.Server, "cause", event.Err)
		case transport.ServerError:
			c.log().Warn("holdfast: NATS reported an error", "error", event.Err)
		}
	}
}

// An outageLog has the causes that were logged since the last recovery.
type outageLog struct{ causes map[string]bool }

// isNew records a cause. It ignores digits, because ports and times differ between tries.
func (l *outageLog) isNew(err error) bool {
	cause := strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
	if l.causes[cause] || len(l.causes) >= maxWarnings {
		return false
	}
	if l.causes == nil {
		l.causes = map[string]bool{}
	}
	l.causes[cause] = true
	return true
}

// recovered ends the outage, and reports whether there was one.
func (l *outageLog) recovered() bool {
	had := l.causes != nil
	l.causes = nil
	return had
}

// leaderlessAfter is how long pulls or replies must fail before a worker is not ready. It covers an ordinary election.
const leaderlessAfter = 5 * time.Second

var (
	errStarting = errors.New("it is starting")
	errStopping = errors.New("it is shutting down")
	errNoLeader = errors.New("the queue does not answer; it may have no leader")
)

// workerHealth has the reasons, other than its connection, why a worker takes no jobs.
type workerHealth struct {
	phase, abandoned, declaration, pulls, replies healthCondition
}

func (h *workerHealth) liveness() error { return h.abandoned.failure() }

func (h *workerHealth) readiness() error {
	return cmp.Or(h.abandoned.failure(), h.phase.failure(), h.declaration.failure(), h.pulls.failure(), h.replies.failure())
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

// logHealth logs each cause of an outage once, and the recovery, until the worker has stopped.
func (w *worker) logHealth() {
	var log outageLog
	for w.sleepUnlessStopped(tick) {
		err := w.conn.CheckHealth()
		if errors.Is(err, transport.ErrDisconnected) {
			err = fmt.Errorf("%w; the worker continues when it is back", err)
		}
		err = cmp.Or(err, w.health.readiness())
		switch {
		case isClosed(w.stopped): // Work has returned meanwhile, and its caller may have closed the connection
		case err == nil && log.recovered():
			w.client.log().InfoContext(w.baseCtx, "holdfast: the worker is ready again", "queue", w.queue)
		case err == nil, errors.Is(err, errStarting), errors.Is(err, errStopping):
		case log.isNew(err):
			w.logFailure(slog.LevelWarn, "worker problem", nil, err)
		}
	}
}
