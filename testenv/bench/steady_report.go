package main

import (
	"fmt"
	"io"
	"slices"
)

// steadyParts divides a measurement, to compare its end with its start. By default a part is a minute.
const steadyParts = 5

func steadySection(table string) section {
	name := "<!-- bench-steady " + table
	return section{name + ": begin (replaced by make bench-steady; do not edit) -->", name + ": end -->"}
}

// A steadyResult is one measurement of a steady load.
type steadyResult struct {
	Median, P99, P999    float64 // of the delays, in milliseconds
	Drift                float64 // the median of the last part, divided by that of the first
	Kilobytes            float64 // written to the device per job, by all servers
	ServerCPU, ClientCPU float64 // µs per job
	PeakMiB              float64 // the RSS of Holdfast's largest node, and 0 for a peer
}

// summarizeDelays takes the delays in the order of the jobs' planned moments.
func summarizeDelays(delays []float64) steadyResult {
	sorted := slices.Sorted(slices.Values(delays))
	jobs := len(sorted)
	part := jobs / steadyParts
	return steadyResult{
		Median: sorted[jobs/2], P99: sorted[jobs*99/100], P999: sorted[jobs*999/1000],
		Drift: spreadOf(delays[jobs-part:]).median / spreadOf(delays[:part]).median,
	}
}

func logTimeline(log io.Writer, delays []float64, rate int) {
	for second, jobs := range slices.Collect(slices.Chunk(delays, rate)) {
		s := spreadOf(jobs)
		_, _ = fmt.Fprintf(log, "second %d: median %s ms, longest %s ms\n", second, number(s.median), number(s.max))
	}
}

func (c *steadyConfig) describeLoad() string {
	text := fmt.Sprintf("%d jobs a second for %v. Holdfast's nodes: %d, records in its history: %d.",
		c.Rate, c.Duration, c.Nodes, c.History)
	if c.SlowDisk {
		text += fmt.Sprintf(" Each fsync takes %v longer.", slowSync)
	}
	return text
}

func (c *steadyConfig) report(results map[kind][]steadyResult) string {
	titles := map[kind]string{holdfast: "Holdfast", baseline: "Baseline", river: "River", asynq: "asynq", bullMQ: "BullMQ"}
	paired := len(results[holdfast]) > 0 && len(results[baseline]) > 0
	t := &table{head: []string{"Figure"}}
	for _, k := range c.Systems {
		t.head = append(t.head, titles[k])
	}
	if paired {
		t.head = append(t.head, "× the baseline")
	}
	addRow := func(title string, figure func(steadyResult) float64) {
		cells, rounds := []string{title}, map[kind]series{}
		for _, k := range c.Systems {
			rounds[k] = series{}
			for round, result := range results[k] {
				if x := figure(result); x > 0 {
					rounds[k][round] = x
				}
			}
			cells = append(cells, value(rounds[k].spread()))
		}
		if paired {
			cells = append(cells, value(rounds[holdfast].ratioTo(rounds[baseline])))
		}
		t.add(cells...)
	}
	addRow("Median delay, ms", func(r steadyResult) float64 { return r.Median })
	addRow("p99, ms", func(r steadyResult) float64 { return r.P99 })
	addRow("p99.9, ms", func(r steadyResult) float64 { return r.P999 })
	addRow("The last fifth's median, × the first's", func(r steadyResult) float64 { return r.Drift })
	addRow("Written by all servers, kB per job", func(r steadyResult) float64 { return r.Kilobytes })
	addRow("CPU of all servers, µs per job", func(r steadyResult) float64 { return r.ServerCPU })
	addRow("CPU of the client, µs per job", func(r steadyResult) float64 { return r.ClientCPU })
	addRow("Peak RSS of a node, MiB", func(r steadyResult) float64 { return r.PeakMiB })
	return fmt.Sprintf("Rounds: %d of %s\n\n%s", c.Rounds, c.describeLoad(), t)
}
