package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

const (
	// trustedFor is how long the archive counts as complete after the start of a check.
	trustedFor    = checkEvery + 50*time.Second
	progressEvery = 10 * time.Second
)

// A monitor writes the log, and serves the health check and the metrics. It is safe for concurrent use.
type monitor struct {
	natsclient.Logger

	mu sync.Mutex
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
	// replacement is set while the cluster has replaced an unrelated one, and nobody has accepted that.
	replacement error
}

// noteFailure records the result of a round.
func (m *monitor) noteFailure(err error) {
	m.mu.Lock()
	m.failure = err
	recovered := err == nil && m.obstacle == nil && !m.isCurrent
	m.isCurrent = err == nil && m.obstacle == nil
	m.mu.Unlock()
	if err != nil {
		m.Warn(err.Error())
	} else if recovered {
		m.Line("The archive is up to date.")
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
		m.Warn(err.Error())
	}
}

// noteGap reports moments that are lost for good.
func (m *monitor) noteGap(text string) {
	m.Line("Warning: %s", text)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastGap = time.Now().Unix()
}

// noteReplacement records which unrelated cluster the archived one has replaced, or that there is none.
func (m *monitor) noteReplacement(cluster, previous string) {
	var replacement error
	if previous != "" {
		replacement = fmt.Errorf("cluster %s has replaced cluster %.64s and lacks its jobs, as after the loss of every "+
			`volume; restore the earlier cluster, or keep the new one with "holdfast archive accept"`, cluster, previous)
		m.Line("Warning: %v", replacement)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.replacement = replacement
}

func (m *monitor) checkReplacement() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.replacement
}

func (m *monitor) replacedGauge() float64 {
	if m.checkReplacement() != nil {
		return 1
	}
	return 0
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

func (m *monitor) checkHealth() error {
	if err := m.checkReplacement(); err != nil {
		return err
	}
	if m.age() <= shipping.HealthyAge.Seconds() {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	cause := cmp.Or(m.failure, m.obstacle, m.checkFailure,
		errors.New("the archiver is waiting for the cluster or the storage"))
	return fmt.Errorf("no moment of the last minute is restorable: %w", cause)
}

// serve serves HTTP on an address until the call of stop.
func (m *monitor) serve(ctx context.Context, address string) (stop func(), err error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_archive_age_seconds",
		Help: "Age of the newest moment to which the archive can restore the cluster; infinite if there is none.",
	}, m.age))
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_archive_last_gap_timestamp_seconds",
		Help: "When this archiver last noticed moments that the archive has lost; 0 if it has not.",
	}, m.lastGapTime))
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "holdfast_archive_cluster_replaced",
		Help: "1 while the cluster has replaced an unrelated one, until a restore or holdfast archive accept.",
	}, m.replacedGauge))
	metrics := promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	stop, err = natsclient.ServeMonitor(ctx, address, &m.Logger, m.checkHealth, metrics.ServeHTTP)
	if err != nil {
		return nil, shell.Usage(err)
	}
	return stop, nil
}
