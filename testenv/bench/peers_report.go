package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// jobsChart is the name of the chart's file, beside the updated document.
	jobsChart = "benchmarks-jobs.svg"
	// readmePage also shows the comparison. It is relative to the module.
	readmePage = "README.md"
)

// A cell names a workload and a contender.
type cell struct{ work, contender string }

// peerResults are the measurements of the comparison with other job systems.
type peerResults struct {
	rows       []jobRow
	contenders []contender
	rounds     map[cell][]jobMeasurement
	versions   map[string]string // by contender
	sizes      string
	leftOut    []string // reasons
}

// needs reports whether one of the rows uses a cell.
func (p *peerResults) needs(at cell) bool {
	return slices.ContainsFunc(p.rows, func(r jobRow) bool { return r.ours == at || slices.Contains(r.peers, at) })
}

func (p *peerResults) series(at cell, of func(jobMeasurement) float64) series {
	s := series{}
	for round, m := range p.rounds[at] {
		s[round] = of(m)
	}
	return s
}

func (p *peerResults) figures(at cell) series {
	return p.series(at, func(m jobMeasurement) float64 { return m.Figure })
}

// cpu returns the server's and the client's CPU time per job.
func (p *peerResults) cpu(at cell) string {
	if len(p.rounds[at]) == 0 {
		return none
	}
	return medianOf(p.series(at, func(m jobMeasurement) float64 { return m.ServerCPU })) + " + " +
		medianOf(p.series(at, func(m jobMeasurement) float64 { return m.ClientCPU }))
}

func medianOf(s series) string {
	if len(s) == 0 {
		return none
	}
	return number(s.spread().median)
}

// A comparison is the outcome of a row.
type comparison struct {
	peer     cell   // the one with the best median, if any ran
	peerText string // its name and its figure
	lead     spread // how many times faster Holdfast is
}

func (p *peerResults) compare(r *jobRow) comparison {
	result, latency := comparison{peerText: none}, r.ours.work == string(opLatency)
	var best series
	for _, c := range p.contenders {
		i := slices.IndexFunc(r.peers, func(at cell) bool { return at.contender == c.name })
		if i < 0 {
			continue
		}
		if s := p.figures(r.peers[i]); len(s) > 0 && (best == nil || (s.spread().median > best.spread().median) != latency) {
			best, result.peer, result.peerText = s, r.peers[i], c.title+" "+medianOf(s)
		}
	}
	result.lead = p.figures(r.ours).ratioTo(best)
	if latency {
		result.lead = best.ratioTo(p.figures(r.ours))
	}
	return result
}

// ratioTable has every chosen row, whether Holdfast wins it or not.
func (p *peerResults) ratioTable() *table {
	t := &table{head: []string{
		"Jobs per second", "Holdfast", "Best peer", "Times faster",
		"Server + client CPU, µs per job", "The peer's", "Peak RSS of a node, MiB",
	}}
	for _, r := range p.rows {
		c := p.compare(&r)
		t.add(r.title, value(p.figures(r.ours).spread()), c.peerText, ratio(c.lead, noiseLow, noiseHigh),
			p.cpu(r.ours), p.cpu(c.peer), medianOf(p.series(r.ours, func(m jobMeasurement) float64 { return m.PeakMiB })))
	}
	return t
}

// peerTable has every measurement of the peers.
func (p *peerResults) peerTable() *table {
	t := &table{head: []string{"Jobs per second (server + client CPU, µs per job)"}}
	works := jobWorks()
	for _, w := range works {
		t.head = append(t.head, w.title)
	}
	for _, c := range p.contenders {
		if c.kind == holdfast {
			continue
		}
		cells := []string{c.title}
		for _, w := range works {
			text := none
			if at := (cell{w.name, c.name}); len(p.rounds[at]) > 0 {
				text = fmt.Sprintf("%s (%s)", medianOf(p.figures(at)), p.cpu(at))
			}
			cells = append(cells, text)
		}
		t.add(cells...)
	}
	return t
}

// setup names the peers' versions, the sizes, and the systems that did not run.
func (p *peerResults) setup() string {
	var b strings.Builder
	for _, c := range p.contenders {
		if v := p.versions[c.name]; v != "" {
			b.WriteString(v + ". ")
		}
	}
	b.WriteString(p.sizes)
	if slices.ContainsFunc(p.contenders, func(c contender) bool { return c.kind == celery }) {
		fmt.Fprintf(&b, " Celery gets 1/%d of the jobs.", celeryShare)
	}
	b.WriteString("\n")
	if len(p.leftOut) > 0 {
		b.WriteString("\n**Left out:** " + strings.Join(p.leftOut, "; ") + ".\n")
	}
	return b.String()
}

func (p *peerResults) report() string {
	text := p.setup() + "\n" + p.ratioTable().String()
	if peers := p.peerTable(); len(peers.rows) > 0 {
		text += "\n" + peers.String()
	}
	return text
}

func (p *peerResults) readmeTable() *table {
	t := &table{head: []string{"Jobs per second", "Holdfast", "Best peer", "Times faster within a round: median [range]"}}
	for _, r := range p.rows {
		if c := p.compare(&r); r.main {
			t.add(r.title, medianOf(p.figures(r.ours)), c.peerText, ratio(c.lead, noiseLow, noiseHigh))
		}
	}
	return t
}

func (p *peerResults) chart() string {
	var all []bar
	for _, r := range p.rows {
		if c := p.compare(&r); c.lead.n > 0 {
			all = append(all, bar{title: r.title, ratio: c.lead})
		}
	}
	return drawBars("Holdfast's speed relative to the best peer in each row",
		"Blue: faster than the peer. Red: slower.", all)
}

// illustrate writes the chart beside a document and the table into the README. It returns the report with the chart.
func (p *peerResults) illustrate(root, document string) (string, error) {
	text := fmt.Sprintf("%s\n![Holdfast's speed relative to the best peer in each row](%s)\n", p.report(), jobsChart)
	return text, errors.Join(
		os.WriteFile(filepath.Join(filepath.Dir(document), jobsChart), []byte(p.chart()), 0o644),
		jobsSection("peers").update(filepath.Join(root, readmePage), []byte(p.readmeTable().String())),
	)
}
