package console

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/node/monitor"
)

const (
	// historySpan is how far back the charts go, and sampleEvery the pause between two samples.
	historySpan = 15 * time.Minute
	sampleEvery = 10 * time.Second
	// A cluster with more streams or consumers than these has no history, because the reports would be
	// expensive even with no console open. Its size is checked again after historySpan.
	maxHistoryStreams   = 1000
	maxHistoryConsumers = 5000
)

// sample has the charted figures of a row, or of the sum of several, at one time.
type sample struct {
	Time      float64 `json:"time"` // Unix seconds
	Messages  uint64  `json:"messages"`
	Jobs      uint64  `json:"jobs"`
	Age       float64 `json:"age"`
	ReadyAge  float64 `json:"ready_age"`
	Dead      uint64  `json:"dead"`
	Published uint64  `json:"published"`
	Delivered uint64  `json:"delivered"`
	// Scope counts the consumers of a row, or the rows of a sum. The counters of two scopes give no rate.
	Scope int `json:"scope"`
}

// history keeps recent samples of every row in memory, so that the charts are filled when the console is opened.
type history struct {
	mu     sync.Mutex
	series map[target][]sample
}

// sampleUntilDone takes samples until ctx ends.
func (h *history) sampleUntilDone(ctx context.Context, backend Backend) {
	for pause := sampleEvery; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = sampleEvery
		if !h.takeSample(ctx, backend) {
			h.record(&monitor.Report{})
			pause = historySpan
		}
	}
}

// takeSample records a report if it is complete. It returns false if the cluster is too large.
func (h *history) takeSample(ctx context.Context, backend Backend) bool {
	if backend.Streams() > maxHistoryStreams {
		return false
	}
	report, consumers := backend.Report(ctx, engine.ReportQuery{}), 0
	for i := range report.Streams {
		consumers += len(report.Streams[i].Consumers)
	}
	if report.Err() == nil {
		h.record(report)
	}
	return consumers <= maxHistoryConsumers
}

// record adds a sample to each row of a report, and forgets all other rows.
func (h *history) record(report *monitor.Report) {
	rows, now := matchingRows(report.Streams, "", report.Now), float64(report.Now.UnixMilli())/1000
	next := make(map[target][]sample, len(rows))
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range rows {
		r := &rows[i]
		kept := slices.DeleteFunc(h.series[r.target], func(s sample) bool {
			return s.Time < now-historySpan.Seconds() || s.Time >= now
		})
		next[r.target] = append(kept, sample{
			now, r.Messages, r.Jobs, r.Age, r.ReadyAge, r.Dead, r.Published, r.Delivered, r.Consumers,
		})
	}
	h.series = next
}

// of returns the samples of a row, oldest first.
func (h *history) of(t target) []sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.series[t])
}

// sum returns the samples of several rows together, oldest first.
func (h *history) sum(rows []row) []sample {
	sums := make(map[float64]sample)
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range rows {
		for _, s := range h.series[rows[i].target] {
			t := sums[s.Time]
			sums[s.Time] = sample{
				Time: s.Time, Messages: t.Messages + s.Messages, Age: max(t.Age, s.Age), Dead: t.Dead + s.Dead,
				Published: t.Published + s.Published, Delivered: t.Delivered + s.Delivered, Scope: t.Scope + 1,
				ReadyAge: max(t.ReadyAge, s.ReadyAge), Jobs: t.Jobs + s.Jobs,
			}
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b sample) int { return cmp.Compare(a.Time, b.Time) })
}
