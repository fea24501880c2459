package outbox

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

const (
	// stalledAfter is how long a healthy relay may wait for PostgreSQL.
	stalledAfter = 15 * time.Second
	// A count of the table is reused for countKept, and abandoned after countTimeout.
	countKept, countTimeout = time.Second, 5 * time.Second
	maxSightings            = 4096
)

// A monitor serves the health check and the metrics. It is safe for concurrent use.
type monitor struct {
	queues *queues
	log    *natsclient.Logger
	open   func(context.Context) (*table, error)

	relayed atomic.Uint64
	active  atomic.Bool

	mu sync.Mutex
	// problem is the result of the last step.
	problem error
	stepped time.Time
	// sightings date the rows of a table that has no created_at. Both of their fields rise.
	sightings []sighting

	counting  sync.Mutex
	counts    *counts
	countedAt time.Time
}

// A sighting records that the rows up to top existed at about this time.
type sighting struct {
	top int64
	at  time.Time
}

// counts describe the table.
type counts struct {
	Waiting, Rejected int64
	// First and Last are the range of n of the waiting rows, and Age is that of the oldest in seconds.
	First, Last int64
	Age         float64
}

// noteStep records the result of a step, or of a try to take the lock.
func (m *monitor) noteStep(problem error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.problem, m.stepped = problem, time.Now()
}

// checkHealth returns nil if the relay works, or could take over.
func (m *monitor) checkHealth() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.problem != nil:
		return m.problem
	case time.Since(m.stepped) > stalledAfter:
		return errors.New("PostgreSQL does not reply; check the network, and the locks on the table")
	}
	return m.queues.checkReachable()
}

// noteTop records that the rows up to top exist.
func (m *monitor) noteTop(top int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	last := len(m.sightings) - 1
	switch {
	case last >= 0 && top <= m.sightings[last].top:
	case last >= 0 && time.Since(m.sightings[last].at) < time.Second:
		m.sightings[last].top = top
	default:
		if last+1 == maxSightings { // halve the resolution
			for i := range maxSightings / 2 {
				m.sightings[i] = m.sightings[2*i+1]
			}
			m.sightings = m.sightings[:maxSightings/2]
		}
		m.sightings = append(m.sightings, sighting{top, time.Now()})
	}
}

// sightedAge returns the time since a row was first known to exist.
func (m *monitor) sightedAge(n int64) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.sightings, func(s sighting) bool { return s.top >= n }); i >= 0 {
		return time.Since(m.sightings[i].at)
	}
	return 0
}

// countRows reads the table on a connection of its own, so that it also works in a relay that stands by or is stuck.
func (m *monitor) countRows(ctx context.Context) (*counts, error) {
	m.counting.Lock()
	defer m.counting.Unlock()
	if time.Since(m.countedAt) < countKept {
		return m.counts, nil
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	t, err := m.open(ctx)
	if err != nil {
		return nil, err
	}
	defer t.close(ctx)
	c, err := queryOne[counts](ctx, t, `SELECT count(*) FILTER (WHERE waits), count(*) FILTER (WHERE NOT waits),
			coalesce(min(n) FILTER (WHERE waits), 0), coalesce(max(n) FILTER (WHERE waits), 0),
			coalesce(extract(epoch FROM clock_timestamp() - min(created) FILTER (WHERE waits)), 0)::float8
		FROM (SELECT n, error IS NULL AS waits, `+t.layout.createdAt()+` AS created FROM `+t.name+`) AS outbox`)
	if err != nil {
		return nil, err
	}
	if c.Waiting > 0 && c.Age == 0 {
		m.noteTop(c.Last)
		c.Age = m.sightedAge(c.First).Seconds()
	}
	m.counts, m.countedAt = &c, time.Now()
	return m.counts, nil
}

func (m *monitor) serveMetrics(w http.ResponseWriter, r *http.Request) {
	registry := prometheus.NewRegistry()
	gauge := func(name, help string, value float64) {
		registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "holdfast_outbox_" + name, Help: help},
			func() float64 { return value }))
	}
	number := map[bool]float64{true: 1}
	gauge("healthy", "1 while /healthz replies 200.", number[m.checkHealth() == nil])
	gauge("active", "1 while this relay works, 0 while it stands by or has a failure.", number[m.active.Load()])
	registry.MustRegister(prometheus.NewCounterFunc(
		prometheus.CounterOpts{Name: "holdfast_outbox_relayed_total", Help: "Rows that this relay has stored as jobs."},
		func() float64 { return float64(m.relayed.Load()) }))
	if c, err := m.countRows(r.Context()); err != nil {
		m.log.Warn("cannot count the rows for /metrics: " + err.Error())
	} else {
		gauge("waiting_rows", "Rows in the table that have no error.", float64(c.Waiting))
		gauge("rejected_rows", "Rows in the table that have an error.", float64(c.Rejected))
		gauge("oldest_row_age_seconds", "Age of the oldest row that has no error; 0 if there is none.", c.Age)
	}
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
}
