package metrics

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

// emitted is a collector that calls a function.
type emitted func(emitter)

func (emitted) Describe(chan<- *prometheus.Desc)       {}
func (f emitted) Collect(out chan<- prometheus.Metric) { f(emitter{out: out}) }

// scrape returns the lines that Prometheus would read from a collector.
func scrape(c prometheus.Collector) []string {
	r, w := prometheus.NewRegistry(), httptest.NewRecorder()
	r.MustRegister(c)
	promhttp.HandlerFor(r, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", http.NoBody))
	return strings.Split(w.Body.String(), "\n")
}

func TestUnknownFreeSpaceIsNotReportedAsANumber(t *testing.T) {
	t.Parallel()
	for free, want := range map[int64]bool{-1: false, 7: true} {
		lines := scrape(emitted(func(e emitter) { collectDisk(e.withLabels("a", "b"), disk.Status{Free: free, Refusing: true}) }))
		got := slices.Contains(lines, fmt.Sprint(`holdfast_disk_free_bytes{a="b"} `, free))
		if got != want || !slices.Contains(lines, `holdfast_disk_refusing{a="b"} 1`) {
			t.Errorf("%d bytes free: %q", free, lines)
		}
	}
}

func TestAPublishWithoutALevelCountsAsQuorum(t *testing.T) {
	t.Parallel()
	l := NewLatencies()
	for _, level := range []jsapi.AckLevel{jsapi.LevelUnset, jsapi.LevelQuorum, jsapi.LevelLeader} {
		l.ObservePublish(level, time.Millisecond)
	}
	lines := scrape(l.publish)
	for level, count := range map[string]int{"none": 0, "leader": 1, "quorum": 2} {
		want := fmt.Sprintf("holdfast_publish_duration_seconds_count{level=%q} %d", level, count)
		if !slices.Contains(lines, want) {
			t.Errorf("no line %s", want)
		}
	}
}
