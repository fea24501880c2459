package main

import (
	"slices"
	"strings"
)

// A row is the measurements of one work on the systems of one size.
type row struct {
	w     *work
	nodes int
	done  []measurement
}

func measuredRows(ws []work, nodes int, done []measurement) []row {
	var out []row
	for i := range ws {
		if slices.ContainsFunc(done, func(m measurement) bool { return m.Nodes == nodes && m.Work == ws[i].name }) {
			out = append(out, row{&ws[i], nodes, done})
		}
	}
	return out
}

func (r row) of(k kind, figure func(*result) float64) series {
	return pick(r.done, r.nodes, k, r.w.name, figure)
}

func (r row) rate(k kind) series { return r.of(k, func(r *result) float64 { return r.Rate }) }
func (r row) cpu(k kind) series  { return r.of(k, func(r *result) float64 { return r.ServerCPU }) }
func (r row) p50(k kind) series  { return r.of(k, func(r *result) float64 { return r.P50 / 1e3 }) }
func (r row) p99(k kind) series  { return r.of(k, func(r *result) float64 { return r.P99 / 1e3 }) }

// ratioTo is how many times as fast as another system Holdfast is.
func (r row) ratioTo(k kind) spread {
	if r.w.latency {
		return r.p50(k).ratioTo(r.p50(holdfast))
	}
	return r.rate(holdfast).ratioTo(r.rate(k))
}

// speed is the cell of the figure that is compared.
func (r row) speed(k kind) string {
	if p50 := r.p50(k).spread(); r.w.latency && p50.n > 0 {
		return value(p50) + " ms"
	}
	return value(r.rate(k).spread())
}

// cost returns the cells of another system's CPU per message and of Holdfast's ratio to it.
func (r row) cost(k kind) []string {
	return []string{medianCell(r.cpu(k)), ratio(r.cpu(holdfast).ratioTo(r.cpu(k)), cpuNoiseLow, cpuNoiseHigh)}
}

func medianCell(s series) string {
	if len(s) == 0 {
		return none
	}
	return number(s.spread().median)
}

func alwaysTable(rows []row) *table {
	t := &table{head: []string{
		"messages/s", "Holdfast", "JetStream always", "ratio",
		"CPU µs per message: Holdfast", "always", "ratio",
	}}
	for _, r := range rows {
		speed := []string{r.w.title, r.speed(holdfast), r.speed(streamAlways)}
		speed = append(speed, ratio(r.ratioTo(streamAlways), noiseLow, noiseHigh))
		t.add(slices.Concat(speed, []string{medianCell(r.cpu(holdfast))}, r.cost(streamAlways))...)
	}
	return t
}

func defaultTable(rows []row) *table {
	t := &table{head: []string{
		"messages/s", "JetStream default", "Holdfast's ratio", "CPU µs per message", "Holdfast's ratio",
	}}
	for _, r := range rows {
		if len(r.rate(streamDefault)) > 0 {
			speed := []string{r.w.title, r.speed(streamDefault), ratio(r.ratioTo(streamDefault), noiseLow, noiseHigh)}
			t.add(append(speed, r.cost(streamDefault)...)...)
		}
	}
	return t
}

func latencyTable(rows []row) *table {
	t := &table{head: []string{"latency, p50 / p99 ms", "Holdfast", "JetStream always", "JetStream default"}}
	for _, r := range rows {
		cells, some := []string{r.w.title}, false
		for _, k := range kinds() {
			cell := none
			if r.p99(k).spread().median > 0 {
				cell, some = medianCell(r.p50(k))+" / "+medianCell(r.p99(k)), true
			}
			cells = append(cells, cell)
		}
		if some {
			t.add(cells...)
		}
	}
	return t
}

// memoryLine gives each system's highest RSS.
func memoryLine(nodes int, done []measurement) string {
	peaks := map[kind]float64{}
	for i := range done {
		if m := &done[i]; m.Nodes == nodes {
			peaks[m.System] = max(peaks[m.System], m.PeakRSS)
		}
	}
	var parts []string
	for _, k := range kinds() {
		if peaks[k] > 0 {
			parts = append(parts, k.title()+" "+number(peaks[k])+" MB")
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return "\nPeak RSS of a node, over all its workloads: " + strings.Join(parts, ", ") + ".\n"
}
