package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxTimelineRows bounds the rows of a timeline. Beyond it, each row covers an hour.
const maxTimelineRows = 37

// Run shows the outcomes and durations of a queue's tasks.
func (s *statsCmd) Run(p *natsclient.Process) error {
	if s.Since <= 0 || s.Since > 24*time.Hour {
		return fmt.Errorf("--since is %s, but statistics are kept for 24 hours: use a duration up to 24h, such as 15m",
			natsclient.Duration(s.Since))
	}
	return run(p, &s.Client, func(ctx context.Context, c *client) error {
		if _, err := c.Queue(ctx, s.Name); err != nil {
			return err
		}
		request := jsapi.JobStatsRequest{Since: s.Since.String(), Task: s.Task, Series: s.Timeline}
		stats, err := c.Jobs.Stats(ctx, s.Name, request)
		if err != nil {
			return err
		}
		return c.Print(stats, func(w io.Writer) {
			line(w, "Queue %s since %s\n", s.Name, natsclient.When(stats.From, stats.To))
			describeTasks(w, &stats)
			if last := stats.LastRejection; last != nil {
				line(w, "\nRejected publishes: %d. The last was %s", stats.Rejected, describeRejection(last, stats.To))
			}
			describeTimeline(w, stats.Series)
		})
	})
}

// describeTasks lists the tasks with the most failures first, and then the busiest.
func describeTasks(w io.Writer, stats *jsapi.JobStatsResponse) {
	if len(stats.Tasks) == 0 {
		line(w, "No job was enqueued, run or cancelled.")
		return
	}
	tasks := slices.Clone(stats.Tasks)
	slices.SortStableFunc(tasks, func(a, b jsapi.JobTaskStats) int {
		return cmp.Or(cmp.Compare(b.Failed, a.Failed), cmp.Compare(b.Enqueued+b.Done, a.Enqueued+a.Done))
	})
	if len(tasks) > 1 {
		tasks = append(tasks, stats.Total)
	}
	line(w, "TASK\tENQUEUED\tDONE\tFAILED\tDEAD\tCANCELLED\tWAIT P50\tP95\tP99\tLAST RUN P50\tP95\tP99\tEARLIER P95")
	for i := range tasks {
		t := &tasks[i]
		earlier := latency(t.EarlierRun.P95)
		if t.Slower {
			earlier += fmt.Sprintf(" (now %.1fx slower)", float64(t.Run.P95)/float64(t.EarlierRun.P95))
		}
		line(w, "%s\t%d\t%d\t%d\t%d\t%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s", cmp.Or(t.Task, "(all tasks)"),
			t.Enqueued, t.Done, t.Failed, t.Dead, t.Cancelled, latency(t.Wait.P50), latency(t.Wait.P95), latency(t.Wait.P99),
			latency(t.Run.P50), latency(t.Run.P95), latency(t.Run.P99), earlier)
	}
	line(w, "\nFAILED counts attempts, and the tries of steps. EARLIER P95 is LAST RUN in the rest of the last 24 hours.")
	line(w, "LAST RUN is the time from a delivery to its result or error. It leaves out the steps before a sleep or wait.")
}

func describeTimeline(w io.Writer, series []jsapi.JobStatsPoint) {
	if len(series) == 0 {
		return
	}
	percentile := "P95"
	if len(series) > maxTimelineRows {
		series, percentile = byHour(series), "WORST P95"
	}
	line(w, "\nFROM (UTC)\tENQUEUED\tDONE\tFAILED\tDEAD\tREJECTED\tWAIT %s\tLAST RUN %[1]s\tREADY AT END", percentile)
	for i := range series {
		p := &series[i]
		line(w, "%s\t%d\t%d\t%d\t%d\t%d\t%s\t%s\t%d", p.Time.UTC().Format("Jan 2 15:04"),
			p.Enqueued, p.Done, p.Failed, p.Dead, p.Rejected, latency(p.Wait.P95), latency(p.Run.P95), p.Depth.Ready)
	}
}

// byHour merges the points of each hour, as far as a timeline shows them. Percentiles cannot be merged, so it keeps the
// highest.
func byHour(series []jsapi.JobStatsPoint) (hours []jsapi.JobStatsPoint) {
	for i := range series {
		p := &series[i]
		if i == 0 || p.Time.UTC().Minute() == 0 {
			hours = append(hours, jsapi.JobStatsPoint{Time: p.Time})
		}
		h := &hours[len(hours)-1]
		h.Enqueued, h.Done, h.Failed, h.Dead = h.Enqueued+p.Enqueued, h.Done+p.Done, h.Failed+p.Failed, h.Dead+p.Dead
		h.Wait.P95, h.Run.P95 = max(h.Wait.P95, p.Wait.P95), max(h.Run.P95, p.Run.P95)
		h.Rejected, h.Depth = h.Rejected+p.Rejected, p.Depth
	}
	return hours
}

// latency rounds an estimated duration to about two digits. 0 is a dash.
func latency(d time.Duration) string {
	switch {
	case d == 0:
		return "-"
	case d < time.Millisecond:
		return "<1ms"
	case d >= 10*time.Second:
		return natsclient.RoughDuration(d)
	}
	unit := time.Millisecond
	for d >= 100*unit {
		unit *= 10
	}
	return d.Round(unit).String()
}

func describeRejection(r *jsapi.JobRejection, now time.Time) string {
	return fmt.Sprintf("%s, to %s: %s", natsclient.Relative(r.Time, now), r.Subject, r.Error)
}
