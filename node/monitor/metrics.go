package monitor

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// scrapeTimeout bounds how long a scrape waits for a group, so that a stuck one does not hide the node's other metrics.
const scrapeTimeout = 3 * time.Second

// MetricsHandler serves the metrics of node, followed by at most limit series of the streams and consumers that the
// node leads.
func MetricsHandler(node prometheus.Gatherer, s *Source, limit int) http.Handler {
	admit := newSlots()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var queues []*dto.MetricFamily
		if !admit.runInSlot(w, r, func(ctx context.Context) { queues = s.gatherSeries(ctx, limit) }) {
			return
		}
		promhttp.HandlerFor(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
			families, err := node.Gather()
			return append(families, queues...), err
		}), promhttp.HandlerOpts{}).ServeHTTP(w, r)
	})
}

// ledStreams returns the streams of the groups that this node leads, and how many of those groups failed to report.
func (s *Source) ledStreams(ctx context.Context) (streams []engine.StreamReport, failed int) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	held := s.Held()
	groups, errs := make([][]engine.StreamReport, len(held)), make([]error, len(held))
	var wg sync.WaitGroup
	for i, group := range held {
		wg.Go(func() {
			var report *engine.GroupReport
			report, errs[i] = s.Local.Report(ctx, group, engine.ReportQuery{Totals: true})
			if errs[i] == nil {
				groups[i] = report.Streams
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil && !errors.Is(err, record.ErrNotLeader) {
			failed++
		}
	}
	return mergeStreams(groups), failed
}

// gatherSeries builds the series without a registry, whose checks and sorting would take most of a large scrape's time.
// Streams come before consumers, so that one stream's consumers cannot displace other streams.
func (s *Source) gatherSeries(ctx context.Context, limit int) []*dto.MetricFamily {
	streams, failed := s.ledStreams(ctx)
	b, now := &seriesBuilder{budget: budget{left: limit}}, s.Now()
	for i := range streams {
		b.addStream(&streams[i], now, deadLetters(streams, &streams[i]))
		b.addSources(&streams[i])
	}
	for i := range streams {
		b.addConsumers(&streams[i], now)
	}
	b.addSeries(seriesOmitted, nil, float64(b.omitted))
	b.addSeries(groupsOmitted, nil, float64(failed))
	stats := b.addStats(streams)
	return append(b.metricFamilies(), stats...)
}

// deadLetters returns the dead-letter stream of a job queue, or nil. It is always in the queue's group.
func deadLetters(sorted []engine.StreamReport, queue *engine.StreamReport) *engine.StreamReport {
	name := queue.Config.Metadata[jsapi.MetaDeadLetter]
	if name == "" || !queue.Config.IsJobQueue() {
		return nil
	}
	i, ok := slices.BinarySearchFunc(sorted, engine.StreamName{Account: queue.Account, Name: name},
		func(s engine.StreamReport, name engine.StreamName) int { return s.Compare(name) })
	if !ok || sorted[i].Config.DeadLetterFor() != queue.Name {
		return nil
	}
	return &sorted[i]
}
