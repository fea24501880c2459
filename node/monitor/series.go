package monitor

import (
	"maps"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// gauge is an index of gaugeTable.
type gauge int

const (
	streamMessages gauge = iota
	streamBytes
	streamAge
	streamLastSequence
	streamDeadLetters
	sourceLag
	sourceErrors
	consumerPending
	consumerRunning
	consumerRedelivered
	consumerWaiting
	consumerDelayed
	consumerDead
	consumerReadyAge
	consumerRunnable
	consumerHolds
	jobsByState
	limitRunning
	limitWaiting
	seriesOmitted
	groupsOmitted
	statsOmitted
	gauges
)

type sample struct {
	gauge gauge
	value float64
	state string // a further label, if not empty
}

// seriesBuilder collects series up to a limit. It keeps or omits those of one stream or consumer together.
type seriesBuilder struct {
	budget

	series [gauges][]*dto.Metric
	states map[string]*dto.LabelPair
}

func (b *seriesBuilder) addStream(s *engine.StreamReport, now time.Time, dead *engine.StreamReport) {
	samples := append(make([]sample, 0, streamDeadLetters+1),
		sample{gauge: streamMessages, value: float64(s.State.Msgs)},
		sample{gauge: streamBytes, value: float64(s.State.Bytes)},
		sample{gauge: streamAge, value: s.Age(now).Seconds()},
		sample{gauge: streamLastSequence, value: float64(s.State.LastSeq)})
	if dead != nil {
		samples = append(samples, sample{gauge: streamDeadLetters, value: float64(dead.State.Msgs)})
	}
	if b.admit(len(samples)) {
		b.addSamples(samples, label("account", s.Account), label("stream", s.Name))
	}
}

func (b *seriesBuilder) addConsumers(s *engine.StreamReport, now time.Time) {
	account, stream := label("account", s.Account), label("stream", s.Name)
	samples := make([]sample, 0, gauges)
	for i := range s.Consumers {
		c := &s.Consumers[i]
		// Ordered consumers and KV watchers get a new name each time, and each name would be a new series.
		if !c.Config.IsDurable() && c.Config.AckPolicy == jsapi.AckNone {
			continue
		}
		samples = appendConsumer(samples[:0], c, now)
		if b.admit(len(samples)) {
			b.addSamples(samples, account, label("consumer", c.Name), stream)
		}
		for _, name := range slices.Sorted(maps.Keys(c.Limits)) {
			load := c.Limits[name]
			samples = append(samples[:0],
				sample{gauge: limitRunning, value: float64(load.Running)},
				sample{gauge: limitWaiting, value: float64(load.Waiting)})
			if b.admit(len(samples)) {
				b.addSamples(samples, account, label("consumer", c.Name), label("limit", name), stream)
			}
		}
	}
}

// ReadyAge returns how long the oldest ready job of a consumer has waited, or 0 if none is ready.
func ReadyAge(c *engine.ConsumerReport, now time.Time) time.Duration {
	if c.ReadySince.IsZero() {
		return 0
	}
	return max(now.Sub(c.ReadySince), 0)
}

func appendConsumer(samples []sample, c *engine.ConsumerReport, now time.Time) []sample {
	if !c.Counting {
		samples = append(samples, sample{gauge: consumerPending, value: float64(c.Waiting())})
	}
	samples = append(samples,
		sample{gauge: consumerRunning, value: float64(c.Running())},
		sample{gauge: consumerRedelivered, value: float64(c.NumRedelivered)},
		sample{gauge: consumerWaiting, value: float64(c.NumWaiting)})
	if c.Runnable != nil {
		samples = append(samples, sample{gauge: consumerRunnable, value: float64(*c.Runnable)})
	}
	if c.Holds != nil {
		holds := c.Holds.TenantCount
		if !c.Holds.Until.IsZero() {
			holds++
		}
		samples = append(samples, sample{gauge: consumerHolds, value: float64(holds)})
	}
	j := c.Holdfast
	if j == nil {
		return samples
	}
	return append(samples,
		sample{gauge: consumerDelayed, value: float64(j.Delayed)},
		sample{gauge: consumerDead, value: float64(j.Dead)},
		sample{gauge: consumerReadyAge, value: ReadyAge(c, now).Seconds()},
		sample{jobsByState, float64(j.Blocked), "blocked"},
		sample{jobsByState, float64(j.Dead), "dead"},
		sample{jobsByState, float64(j.Delayed), "delayed"},
		sample{jobsByState, float64(j.Ready), "ready"},
		sample{jobsByState, float64(j.Running), "running"},
		sample{jobsByState, float64(j.Waiting), "waiting"})
}

// budget counts series against a limit. After the first that it omits, it omits all.
type budget struct{ left, omitted int }

func (b *budget) admit(n int) bool {
	if n > b.left {
		b.left, b.omitted = 0, b.omitted+n
		return false
	}
	b.left -= n
	return true
}

// addSamples takes labels in the order of their names. "stream" is the last.
func (b *seriesBuilder) addSamples(samples []sample, labels ...*dto.LabelPair) {
	for _, s := range samples {
		if s.state == "" {
			b.addSeries(s.gauge, labels, s.value)
		} else {
			b.addSeries(s.gauge, slices.Insert(slices.Clip(labels), len(labels)-1, b.stateLabel(s.state)), s.value)
		}
	}
}

func (b *seriesBuilder) stateLabel(name string) *dto.LabelPair {
	if b.states == nil {
		b.states = make(map[string]*dto.LabelPair)
	}
	if b.states[name] == nil {
		b.states[name] = label("state", name)
	}
	return b.states[name]
}

func (b *seriesBuilder) addSeries(g gauge, labels []*dto.LabelPair, value float64) {
	s := &struct { // one allocation instead of three
		metric dto.Metric
		gauge  dto.Gauge
		value  float64
	}{value: value}
	s.metric.Label = labels
	s.metric.Gauge = &s.gauge
	s.gauge.Value = &s.value
	b.series[g] = append(b.series[g], &s.metric)
}

func (b *seriesBuilder) metricFamilies() (out []*dto.MetricFamily) {
	for g, series := range &b.series {
		if len(series) > 0 {
			out = append(out, gaugeTable[g].newFamily(dto.MetricType_GAUGE, series))
		}
	}
	return out
}

func label(name, value string) *dto.LabelPair {
	return &dto.LabelPair{Name: &name, Value: new(strings.ToValidUTF8(value, "\uFFFD"))}
}
