package suite

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"time"
)

// readinessLimit is how long a worker that cannot take jobs may still report that it is ready.
const readinessLimit = 30 * time.Second

// The patterns by which readiness and the log name a cause.
const (
	disconnected = "connect"
	loginRefused = "authoriz|authenticat"
	noLeader     = "leader"
)

var probes = http.Client{Timeout: patience}

// A probed is a program whose worker serves the HTTP probe.
type probed struct {
	*program
	address string
	stopped call
	// logRead is the length of the log when the worker last became ready.
	logRead int
}

// probedWork starts the program's worker with a probe, and otherwise with the library's defaults.
func (p *program) probedWork(settings ...object) *probed {
	p.t.Helper()
	w := &probed{program: p, address: closedAddress(p.t)}
	defaults := object{"tasks": list{"echo", "remote"}, "health": w.address}
	w.stopped = p.send("work", append([]object{defaults}, settings...)...)
	return w
}

// readyWork is probedWork, and waits until the worker is ready.
func (p *program) readyWork(settings ...object) *probed {
	p.t.Helper()
	w := p.probedWork(settings...)
	w.awaitReady()
	w.logRead = len(w.logged())
	return w
}

// probe returns an error unless a path has the status, and a body that matches.
func (w *probed) probe(path string, status int, pattern string) error {
	response, err := probes.Get("http://" + w.address + path)
	if err != nil {
		return fmt.Errorf("%s: %w", w.name, err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != status {
		return fmt.Errorf("%s: %s is %d %q, want %d", w.name, path, response.StatusCode, body, status)
	}
	return errors.Join(err, match(w.name+": "+path, string(body), pattern))
}

func (w *probed) live() error  { return w.probe("/livez", http.StatusOK, `^ok\s*$`) }
func (w *probed) ready() error { return w.probe("/readyz", http.StatusOK, `^ok\s*$`) }

func (w *probed) healthy() error { return errors.Join(w.ready(), w.live()) }

// reconnectNotice is a line of the Go library's connection. It precedes the worker's own report of the outage.
var reconnectNotice = regexp.MustCompile(`.*INFO holdfast: the NATS connection has ended.*`)

func (w *probed) logs(pattern string) error {
	return match(w.name+": the log", reconnectNotice.ReplaceAllString(w.logged()[w.logRead:], ""), pattern)
}

// unready returns an error unless readiness fails, and both it and the log name the cause.
func (w *probed) unready(cause string) error {
	if err := w.probe("/readyz", http.StatusServiceUnavailable, cause); err != nil {
		return err
	}
	return w.logs(cause)
}

func (w *probed) requireWorking() {
	w.t.Helper()
	if w.hasExited() {
		w.t.Fatalf("the %s worker has stopped: %+v", w.name, w.stopped.wait().Error)
	}
}

func (w *probed) awaitReady() {
	w.t.Helper()
	within(w.t, time.Now(), patience, func() error {
		w.requireWorking()
		return w.ready()
	})
}

// reports requires that the worker names a fault in time. A restart would not help, so it must stay live.
func (w *probed) reports(since time.Time, cause string) {
	w.t.Helper()
	within(w.t, since, readinessLimit, func() error {
		w.requireWorking()
		return w.unready(cause)
	})
	check(w.t, w.live())
}

// keepsReporting requires that the worker stays live and unready for a period.
func (w *probed) keepsReporting(period time.Duration) {
	w.t.Helper()
	throughout(w.t, period, func() error {
		w.requireWorking()
		return errors.Join(w.probe("/readyz", http.StatusServiceUnavailable, "."), w.live())
	})
}

// recovers requires that the worker becomes ready, logs that, and runs a job.
func (w *probed) recovers() {
	w.t.Helper()
	w.awaitReady()
	within(w.t, time.Now(), readinessLimit, func() error { return w.logs("ready again") })
	w.enqueue("echo", "recovered", nil).result().is("recovered")
	w.logRead = len(w.logged())
}
