package metrics

import (
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// emitter sends series whose labels are pairs of name and value.
type emitter struct {
	out    chan<- prometheus.Metric
	labels []string // of every series
}

// withLabels returns an emitter whose series have further labels.
func (e emitter) withLabels(labels ...string) emitter {
	return emitter{e.out, slices.Concat(e.labels, labels)}
}

func (e emitter) gauge(name, help string, v float64) {
	e.sendMetric(name, help, prometheus.GaugeValue, v)
}

func (e emitter) counter(name, help string, v float64) {
	e.sendMetric(name, help, prometheus.CounterValue, v)
}

// eventCounter sends a counter of events.
func (e emitter) eventCounter(name, help string, v *atomic.Uint64) {
	e.counter(name, help, float64(v.Load()))
}

func (e emitter) sendMetric(name, help string, kind prometheus.ValueType, v float64) {
	var names, values []string
	for i := 0; i+1 < len(e.labels); i += 2 {
		names, values = append(names, e.labels[i]), append(values, e.labels[i+1])
	}
	desc := prometheus.NewDesc("holdfast_"+name, help, names, nil)
	e.out <- prometheus.MustNewConstMetric(desc, kind, v, values...)
}

func boolValue(b bool) float64 { //nolint:revive // flag-parameter: it is the value
	if b {
		return 1
	}
	return 0
}
