package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

const (
	// healthyAge is the greatest age of the newest restorable cut at which /healthz replies 200.
	healthyAge = time.Minute
	// trustedFor is how long the archive counts as complete after the start of a check.
	trustedFor    = checkEvery + 50*time.Second
	progressEvery = 10 * time.Second
	// Within each warnPeriod, a warning is printed once, and at most maxWarnings different ones.
	warnPeriod  = 30 * time.Second
	maxWarnings = 10
	readTimeout = 10 * time.Second
)

// A monitor writes the log, and serves the health check and the metrics. It is safe for concurrent use.
type monitor struct {
	mu  sync.Mutex
	log io.Writer
	// restorable is when the newest restorable cut was asked for, or zero.
	restorable time.Time
	// failure is the result of the last round, and obstacle is why its cut is not restorable.
	failure, obstacle error
	isCurrent         bool // the log has said that the archive is current, and nothing else since
	// checked is when the last successful check began, and checkFailure is the result of the last check.
	checked      time.Time
	checkFailure error
	// lastGap is when lost moments were last noticed, in Unix seconds, or 0.
	lastGap int64

	warned      map[string]bool
	warnedSince time.Time
}

func (m *monitor) line(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, _ = fmt.Fprintf(m.log, format+"\n", args...) // the reader may be gone
}

// warn reports a failure that is retried.
func (m *monitor) warn(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.warnedSince) > warnPeriod {
		m.warnedSince, m.warned = time.Now(), make(map[string]bool)
	}
	if !m.warned[text] && len(m.warned) < maxWarnings {
		m.warned[text] = true
		_, _ = fmt.Fprintln(m.log, "Warning:", text) // the reader may be gone
	}
}

// noteFailure records the result of a round.
func (m *monitor) noteFailure(err error) {
	m.mu.Lock()
	m.failure = err
	recovered := err == nil && m.obstacle == nil && !m.isCurrent
	m.isCurrent = err == nil && m.obstacle == nil
	m.mu.Unlock()
	if err != nil {
		m.warn(err.Error())
	} else if recovered {
		m.line("The archive is up to date.")
	}
}

// noteCut records that the archive has everything up to a cut, which is restorable unless there is an obstacle.
func (m *monitor) noteCut(asked time.Time, obstacle error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.obstacle = obstacle
	if obstacle == nil {
		m.restorable = asked
	}
}

// noteCheck records the result of a check that the archive is complete.
func (m *monitor) noteCheck(began time.Time, err error) {
	m.mu.Lock()
	m.checkFailure = err
	if err == nil {
		m.checked = began
	}
	m.mu.Unlock()
	if err != nil {
		m.warn(err.Error())
	}
}

// noteGap reports moments that are lost for good.
func (m *monitor) noteGap(text string) {
	m.line("Warning: %s", text)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastGap = time.Now().Unix()
}

// lastGapTime is no counter, because a gap is often noticed at the start, and the first scrape would then see no increase.
func (m *monitor) lastGapTime() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return float64(m.lastGap)
}

func (m *monitor) setRestorable(at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.restorable = at
}

// age is infinite without a restorable cut, so that an archiver which restarts all the time cannot seem healthy. While the
// checks fail, only the moments before the last successful one count.
func (m *monitor) age() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.restorable.IsZero() {
		return math.Inf(1)
	}
	age := time.Since(m.restorable)
	if unchecked := time.Since(m.checked); unchecked > trustedFor {
		age = max(age, unchecked)
	}
	return age.Seconds()
}

func (m *monitor) serveHealth(w http.ResponseWriter, _ *http.Request) {
	if m.age() <= healthyAge.Seconds() {
		_, _ = fmt.Fprintln(w, "ok") // the client has left
		return
	}
	m.mu.Lock()
	cause := cmp.Or(m.failure, m.obstacle, m.checkFailure,
		errors.New("the archiver is waiting for the cluster or the storage"))
	m.mu.Unlock()
	http.Error(w, "no moment of the last minute is restorable: "+cause.Error(), http.StatusServiceUnavailable)
}

// serve serves HTTP on an address until the call of stop.
func (m *monitor) serve(ctx context.Context, address string) (stop func(), err error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, shell.Usage(fmt.Errorf("--listen: %w; give a free HOST:PORT", err))
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_archive_age_seconds",
		Help: "Age of the newest moment to which the archive can restore the cluster; infinite if there is none.",
	}, m.age))
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_archive_last_gap_timestamp_seconds",
		Help: "When this archiver last noticed moments that the archive has lost; 0 if it has not.",
	}, m.lastGapTime))
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", m.serveHealth)
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	server := &http.Server{Handler: mux, ReadHeaderTimeout: readTimeout, IdleTimeout: 5 * time.Minute}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			m.warn("--listen: " + err.Error())
		}
	}()
	m.line("Serving /healthz and /metrics on http://%s", listener.Addr())
	return func() { _ = server.Close() }, nil // the process is about to exit
}
