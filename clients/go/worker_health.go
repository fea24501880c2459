package holdfast

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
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
		return errors.Join(fmt.Errorf("holdfast: %w", err), c.checkWorkers((*loop.Worker).Liveness))
	}
	return c.checkWorkers((*loop.Worker).Readiness)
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
			err = c.checkWorkers((*loop.Worker).Liveness)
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

func (c *Client) checkWorkers(check func(*loop.Worker) error) error {
	var problems []error
	for key, queue := range c.workers.Range {
		if w, ok := key.(*loop.Worker); ok {
			if err := check(w); err != nil {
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
	var log transport.Outage
	var connected time.Time
	return func(event transport.Event) {
		switch event.Kind {
		case transport.Connected:
			connected = time.Now()
			if log.End() {
				c.log().Info("holdfast: connected to NATS")
			}
		case transport.DialFailed:
			for range c.workers.Range {
				return
			}
			if log.IsNew(event.Err) {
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

// NoteHealth logs each cause of an outage once, and the recovery.
func (w *worker) NoteHealth(problem error) {
	if problem == nil && w.outages.End() {
		w.client.log().InfoContext(w.baseCtx, "holdfast: the worker is ready again", "queue", w.queue)
	} else if problem != nil && w.outages.IsNew(problem) {
		w.logFailure(slog.LevelWarn, "worker problem", nil, problem)
	}
}
