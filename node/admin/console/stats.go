package console

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// seriesSpan is the window of the stored series.
	seriesSpan = "24h"
	// maxSummedQueues is how many queues a series adds up, and seriesReaders how many it requests at once.
	maxSummedQueues = 200
	seriesReaders   = 4
)

// listTasks returns the statistics of a queue's tasks.
func (a *api) listTasks(ctx context.Context, q url.Values) (any, error) {
	t, err := targetOf(q)
	if err != nil {
		return nil, err
	}
	return a.client(t.Account).Stats(ctx, t.Stream, jsapi.JobStatsRequest{Since: q.Get("since")})
}

type workerList struct {
	Workers []worker `json:"workers"`
	Omitted int      `json:"omitted"`
}

// worker and lease hide the numeric sequences of the types that they embed.
type worker struct {
	jsapi.JobWorker
	Jobs []lease `json:"jobs"`
}

type lease struct {
	jsapi.JobLease
	Seq uint64 `json:"seq,string"`
}

func (a *api) listWorkers(ctx context.Context, q url.Values) (any, error) {
	t, err := targetOf(q)
	if err != nil {
		return nil, err
	}
	reply, err := a.client(t.Account).Workers(ctx, t.Stream)
	list := workerList{Workers: make([]worker, len(reply.Workers)), Omitted: reply.Omitted}
	for i, w := range reply.Workers {
		list.Workers[i] = worker{JobWorker: w, Jobs: make([]lease, len(w.Jobs))}
		for k, job := range w.Jobs {
			list.Workers[i].Jobs[k] = lease{job, job.Seq}
		}
	}
	return list, err
}

// series is the last day of one or more job queues.
type series struct {
	// Slots are oldest first, and Step seconds long.
	Slots []slot  `json:"slots"`
	Step  float64 `json:"step"`
	// Omitted counts the queues beyond maxSummedQueues.
	Omitted int `json:"omitted"`
}

// slot is a jsapi.JobStatsPoint, or the sum of several.
type slot struct {
	Time     int64  `json:"time"` // Unix seconds
	Messages uint64 `json:"messages"`
	Enqueued uint64 `json:"enqueued"`
	Done     uint64 `json:"done"`
	Failed   uint64 `json:"failed"`
	Dead     uint64 `json:"dead"`
	Rejected uint64 `json:"rejected"`
	// Wait and Run are the 95th percentiles in seconds. Those of a sum are the highest of its queues.
	Wait float64 `json:"wait"`
	Run  float64 `json:"run"`
}

func (s slot) addPoint(p *jsapi.JobStatsPoint) slot {
	d := &p.Depth
	return slot{
		Time: p.Time.Unix(), Messages: s.Messages + d.Ready + d.Running + d.Delayed + d.Blocked + d.Waiting + d.Dead,
		Enqueued: s.Enqueued + p.Enqueued, Done: s.Done + p.Done, Failed: s.Failed + p.Failed, Dead: s.Dead + p.Dead,
		Rejected: s.Rejected + p.Rejected, Wait: max(s.Wait, p.Wait.P95.Seconds()), Run: max(s.Run, p.Run.P95.Seconds()),
	}
}

// getSeries returns the series of one queue or, without a stream, the sum of the job queues that match a search.
func (a *api) getSeries(ctx context.Context, q url.Values) (any, error) {
	queues, err := a.seriesQueues(ctx, q)
	if err != nil {
		return nil, err
	}
	replies := make([]jsapi.JobStatsResponse, min(len(queues), maxSummedQueues))
	request := jsapi.JobStatsRequest{Since: seriesSpan, Task: q.Get("task"), Series: true}
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(seriesReaders)
	for i := range replies {
		readers.Go(func() (err error) {
			replies[i], err = a.client(queues[i].Account).Stats(ctx, queues[i].Stream, request)
			return err
		})
	}
	if err := readers.Wait(); err != nil {
		return nil, err
	}
	sum, slots := series{Slots: []slot{}, Omitted: len(queues) - len(replies)}, make(map[int64]slot)
	for i := range replies {
		sum.Step = replies[i].Step.Seconds()
		for k := range replies[i].Series {
			p := &replies[i].Series[k]
			slots[p.Time.Unix()] = slots[p.Time.Unix()].addPoint(p)
		}
	}
	sum.Slots = slices.AppendSeq(sum.Slots, maps.Values(slots))
	slices.SortFunc(sum.Slots, func(a, b slot) int { return cmp.Compare(a.Time, b.Time) })
	return sum, nil
}

func (a *api) seriesQueues(ctx context.Context, q url.Values) (queues []target, err error) {
	if q.Has("stream") {
		t, err := targetOf(q)
		return []target{t}, err
	}
	report := a.backend.Report(ctx, engine.ReportQuery{})
	rows := matchingRows(report.Streams, strings.ToLower(strings.TrimSpace(q.Get("search"))), report.Now)
	for i := range rows {
		if rows[i].Kind == jobQueueKind {
			queues = append(queues, rows[i].target)
		}
	}
	return queues, report.Err()
}

// lastRejection returns the latest publish that a queue has rejected in the last hour, if it may be shown.
func (a *api) lastRejection(ctx context.Context, r *row) *jsapi.JobRejection {
	if r.Rejected == 0 || a.backend.Session().Locked != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	stats, _ := a.client(r.Account).Stats(ctx, r.Stream, jsapi.JobStatsRequest{}) // the page then shows only the count
	return stats.LastRejection
}
