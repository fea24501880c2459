package metrics

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Latencies are the histograms of the write path.
type Latencies struct {
	turn    prometheus.Histogram // of the engines
	busy    *prometheus.CounterVec
	fsync   prometheus.Histogram
	publish *prometheus.HistogramVec
	byLevel [jsapi.LevelQuorum + 1]prometheus.Observer // of publish
}

// NewLatencies returns empty histograms.
func NewLatencies() *Latencies {
	buckets := []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5}
	l := &Latencies{
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "holdfast_log_fsync_duration_seconds", Help: "Duration of an fsync of a Raft log.", Buckets: buckets,
		}),
		turn: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "holdfast_engine_turn_seconds",
			Help:    "Duration of one turn of a group's leader. Requests for every stream of the group wait that long.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5},
		}),
		busy: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "holdfast_engine_busy_seconds_total",
			Help: "Time that a group's leader has worked. It uses one core, so a rate near 1 means that it is the limit.",
		}, []string{"group"}),
		publish: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "holdfast_publish_duration_seconds", Buckets: buckets,
			Help: "Time from a publish's arrival at its leader to a successful PubAck, by the ack level reached.",
		}, []string{"level"}),
	}
	for level := jsapi.LevelNone; level <= jsapi.LevelQuorum; level++ {
		l.byLevel[level] = l.publish.WithLabelValues(level.String())
	}
	l.byLevel[jsapi.LevelUnset] = l.byLevel[jsapi.LevelQuorum]
	return l
}

// ObserveFsync records an fsync of a Raft log.
func (l *Latencies) ObserveFsync(d time.Duration) { l.fsync.Observe(d.Seconds()) }

// TurnObserver returns the function that records the turns of a group's engine.
func (l *Latencies) TurnObserver(group uint32) func(time.Duration) {
	busy := l.busy.WithLabelValues(strconv.FormatUint(uint64(group), 10))
	return func(d time.Duration) {
		l.turn.Observe(d.Seconds())
		busy.Add(d.Seconds())
	}
}

// ObservePublish records a successful publish.
func (l *Latencies) ObservePublish(level jsapi.AckLevel, d time.Duration) {
	l.byLevel[level].Observe(d.Seconds())
}
