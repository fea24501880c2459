package monitor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// allocate and addEntry build values of types that only package ingress can name.
func allocate[T any](p **T) { *p = new(T) }

func addEntry[M ~map[string]*T, T any](m *M, key string) { *m = M{key: new(T)} }

func TestTaskSeriesDisplaceNoOthers(t *testing.T) {
	t.Parallel()
	x, y := fakeStream("A", "X", 1), fakeStream("A", "Y", 2)
	allocate(&x.Totals)
	addEntry(&x.Totals.Tasks, "send")
	y.Totals = x.Totals
	const others, counters, histograms = 2 * (4 + 13), 2 * (6 + 5), 2 * 2 * 13
	for limit, want := range map[int]int{
		others: 0, others + counters: counters, others + counters + histograms - 1: counters + histograms/2,
		1000: counters + histograms,
	} {
		_, body := get(MetricsHandler(prometheus.NewRegistry(), fakeSource(fakeLocal{1: {x}, 2: {y}}), limit), "/metrics")
		if got := strings.Count(body, `{account="A"`); got != others+want {
			t.Errorf("limit %d: %d series, want %d", limit, got, others+want)
		}
		wantLines(t, body, "holdfast_metrics_omitted_series 0",
			fmt.Sprint("holdfast_metrics_omitted_task_series ", counters+histograms-want))
	}
}
