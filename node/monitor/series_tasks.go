package monitor

import (
	"iter"
	"maps"
	"slices"

	dto "github.com/prometheus/client_model/go"

	"github.com/holdfast-mq/holdfast/ingress/engine"
)

// statsBuilder collects the series of the job queues' statistics up to a limit.
type statsBuilder struct {
	budget

	rejected, skipped, late, putOff, unread, events, wait, run []*dto.Metric
}

// histogram counts durations in seconds.
type histogram interface {
	Count() uint64
	Cumulative() iter.Seq2[float64, uint64]
}

// addStats adds the statistics after all other series, so that they displace none. Their counters come before their
// histograms, which have five times as many series.
func (b *seriesBuilder) addStats(streams []engine.StreamReport) []*dto.MetricFamily {
	s := &statsBuilder{budget: budget{left: b.left}}
	var queues []*engine.StreamReport
	for i := range streams {
		if q := &streams[i]; q.Totals != nil {
			queues = append(queues, q)
			s.addCounters(q)
		}
	}
	for _, q := range queues {
		s.addEvents(q)
	}
	for _, q := range queues {
		s.addDurations(q)
	}
	b.addSeries(statsOmitted, nil, float64(s.omitted))
	return slices.DeleteFunc([]*dto.MetricFamily{
		rejectedPublishes.newFamily(dto.MetricType_COUNTER, s.rejected),
		taskEvents.newFamily(dto.MetricType_COUNTER, s.events),
		taskWait.newFamily(dto.MetricType_HISTOGRAM, s.wait), taskRun.newFamily(dto.MetricType_HISTOGRAM, s.run),
		skippedFirings.newFamily(dto.MetricType_COUNTER, s.skipped), putOff.newFamily(dto.MetricType_COUNTER, s.putOff),
		unreadMessages.newFamily(dto.MetricType_COUNTER, s.unread), lateFiring.newFamily(dto.MetricType_GAUGE, s.late),
	}, func(f *dto.MetricFamily) bool { return len(f.Metric) == 0 })
}

func (s *statsBuilder) addCounters(q *engine.StreamReport) {
	const series = 6
	if !s.admit(series) {
		return
	}
	account, stream := label("account", q.Account), label("stream", q.Name)
	s.rejected = append(s.rejected, newCounter(q.Totals.Rejected, account, stream))
	s.skipped = append(s.skipped, newCounter(q.Totals.SkippedFirings, account, stream))
	s.putOff = append(s.putOff, newCounter(q.Totals.Unreadable, account, label("cause", "unreadable"), stream),
		newCounter(q.Totals.NoVersion, account, label("cause", "version"), stream))
	s.unread = append(s.unread, newCounter(q.Totals.Unread, account, stream))
	age := &dto.Gauge{Value: new(q.Totals.OldestLateFiring.Seconds())}
	s.late = append(s.late, &dto.Metric{Label: []*dto.LabelPair{account, stream}, Gauge: age})
}

func (s *statsBuilder) addEvents(q *engine.StreamReport) {
	account, stream := label("account", q.Account), label("stream", q.Name)
	events := [...]string{"cancelled", "dead", "done", "enqueued", "failed"}
	for _, name := range slices.Sorted(maps.Keys(q.Totals.Tasks)) {
		if !s.admit(len(events)) {
			continue
		}
		t, task := q.Totals.Tasks[name], label("task", name)
		for i, n := range [len(events)]uint64{t.Cancelled, t.Dead, t.Done, t.Enqueued, t.Failed} {
			s.events = append(s.events, newCounter(n, account, label("event", events[i]), stream, task))
		}
	}
}

func (s *statsBuilder) addDurations(q *engine.StreamReport) {
	account, stream := label("account", q.Account), label("stream", q.Name)
	for _, name := range slices.Sorted(maps.Keys(q.Totals.Tasks)) {
		t := q.Totals.Tasks[name]
		if !s.admit(seriesOf(&t.Wait) + seriesOf(&t.Run)) {
			continue
		}
		labels := []*dto.LabelPair{account, stream, label("task", name)}
		s.wait = append(s.wait, &dto.Metric{Label: labels, Histogram: exportHistogram(&t.Wait, t.Wait.Seconds)})
		s.run = append(s.run, &dto.Metric{Label: labels, Histogram: exportHistogram(&t.Run, t.Run.Seconds)})
	}
}

// seriesOf returns the number of series of a histogram.
func seriesOf(h histogram) int {
	series := 3 // the infinite bucket, the sum and the count
	for range h.Cumulative() {
		series++
	}
	return series
}

func exportHistogram(h histogram, sum float64) *dto.Histogram {
	out := &dto.Histogram{SampleCount: new(h.Count()), SampleSum: &sum}
	for bound, count := range h.Cumulative() {
		out.Bucket = append(out.Bucket, &dto.Bucket{UpperBound: &bound, CumulativeCount: &count})
	}
	return out
}

func newCounter(value uint64, labels ...*dto.LabelPair) *dto.Metric {
	return &dto.Metric{Label: labels, Counter: &dto.Counter{Value: new(float64(value))}}
}

// description names a metric.
type description struct{ name, help string }

func (d description) newFamily(kind dto.MetricType, series []*dto.Metric) *dto.MetricFamily {
	return &dto.MetricFamily{Name: &d.name, Help: &d.help, Type: &kind, Metric: series}
}
