package main

import (
	"errors"
	"io"
	"path/filepath"
	"slices"
)

const (
	// usersPage has the report. Its path is relative to the module.
	usersPage = "docs/reference/benchmarks.md"
	// allowedRatio is the share of the baseline's speed that Holdfast must keep.
	allowedRatio = 0.95
)

func clusterSection(part string) section {
	name := "<!-- bench-cluster " + part
	return section{name + ": begin (replaced by make bench-cluster; do not edit) -->", name + ": end -->"}
}

// publishedConditions are those that the users' page shows.
func publishedConditions() []string { return []string{"slow", "jobs", "leader", "none"} }

// clusterResults are the figures by condition.
type clusterResults map[string]clusterFigures

// lead returns how many times faster Holdfast is than another system.
func (f clusterFigures) lead(row *clusterRow, other kind) spread {
	if row.latency {
		return f[row.name][other].ratioTo(f[row.name][holdfast])
	}
	return f[row.name][holdfast].ratioTo(f[row.name][other])
}

// publish writes the tables that have results to out. With --update, a complete run also replaces the users' report.
// The comparison with a baseline goes only to out, because the pages describe the present.
func (r clusterResults) publish(c *clusterConfig, heading string, out io.Writer) error {
	users := joinTables(r.publishTable(), r.ackTable(), r.jobTable())
	_, err := io.WriteString(out, heading+"\n"+users+joinTables(r.pairedTable()))
	isMissing := func(condition string) bool { return r[condition] == nil }
	if !c.Update || slices.ContainsFunc(publishedConditions(), isMissing) {
		return err
	}
	return errors.Join(err, clusterSection("peers").update(filepath.Join(c.Root, usersPage), []byte(heading+"\n"+users)))
}

func joinTables(tables ...*table) (text string) {
	for _, t := range tables {
		if len(t.rows) > 0 {
			text += "\n" + t.String()
		}
	}
	return text
}

func (r clusterResults) publishTable() *table {
	t := &table{head: []string{"Publishes of 128 B", "Holdfast", "JetStream always", "Times faster"}}
	for _, row := range publishRows() {
		if of := r["slow"][row.name]; of != nil {
			lead := r["slow"].lead(&row, streamAlways)
			t.add(row.title, value(of[holdfast].spread()), medianOf(of[streamAlways]), ratio(lead, noiseLow, noiseHigh))
		}
	}
	return t
}

func (r clusterResults) ackTable() *table {
	t := &table{head: []string{"Holdfast's ack levels", "`quorum`", "`leader`", "`none`"}}
	for _, row := range publishRows() {
		of := func(condition string) string { return value(r[condition][row.name][holdfast].spread()) }
		if row.latency && (of("leader") != none || of("none") != none) {
			t.add(row.title, of("slow"), of("leader"), of("none"))
		}
	}
	return t
}

func (r clusterResults) jobTable() *table {
	t := &table{head: []string{"Jobs", "Holdfast", "River", "Graphile Worker", "Times faster than the better peer"}}
	for _, row := range clusterJobRows() {
		of := r["jobs"][row.name]
		if of == nil {
			continue
		}
		better := river
		if of[graphile].spread().median > of[river].spread().median {
			better = graphile
		}
		t.add(row.title, value(of[holdfast].spread()), medianOf(of[river]), medianOf(of[graphile]),
			ratio(r["jobs"].lead(&row, better), noiseLow, noiseHigh))
	}
	return t
}

// pairedTable compares Holdfast with the baseline in every row of every condition.
func (r clusterResults) pairedTable() *table {
	t := &table{head: []string{"Condition", "Workload", "Holdfast", "Baseline", "Times faster", "At most 5% slower"}}
	for _, cond := range conditions() {
		for _, row := range cond.rows {
			if of := r[cond.name][row.name]; of != nil {
				lead := r[cond.name].lead(&row, baseline)
				t.add(cond.title, row.title, medianOf(of[holdfast]), medianOf(of[baseline]), value(lead), verdict(lead))
			}
		}
	}
	return t
}

// verdict tells a regression, which shows in every round, from one that the rounds do not agree on.
func verdict(lead spread) string {
	switch {
	case lead.n == 0:
		return none
	case lead.median >= allowedRatio:
		return "yes"
	case lead.max >= allowedRatio:
		return "in some rounds"
	}
	return "**no**"
}
