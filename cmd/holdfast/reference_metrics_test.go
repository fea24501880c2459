package main

import (
	"go/ast"
	"maps"
	"slices"
	"strings"
	"testing"
)

// TestReferenceMetrics reads the source, because no single state of a node exports every metric.
// The monitoring test of testenv/internal/integration compares the page with real scrapes.
func TestReferenceMetrics(t *testing.T) {
	t.Parallel()
	page := openReference(t, "metrics.md")
	for part, rows := range map[string]metricRows{
		"node": nodeMetricRows(t), "streams": streamMetricRows(t), "outbox": outboxMetricRows(t),
		"http":    registeredMetricRows(parseGoSource(t, "cmd/holdfast/gateway")),
		"archive": registeredMetricRows(parseGoSource(t, "cmd/holdfast/backup/archiver")),
	} {
		table := strings.Join(slices.Sorted(maps.Values(rows)), "")
		if table == "" || strings.Contains(table, "?") {
			t.Errorf("cannot read all metrics of the part %q from the source:\n%s", part, table)
		}
		page.check(part, markdownHead("Metric", "Type", "Labels", "Meaning")+table)
	}
}

type metricRows map[string]string

func (r metricRows) add(name, kind, help string, labels ...string) {
	r[name] = markdownRow(codeSpan(name), kind, codeSpan(slices.Sorted(slices.Values(labels))...), markdownText(help))
}

// registeredMetricRows finds calls such as prometheus.NewCounterVec(prometheus.CounterOpts{Name: "a"}, []string{"b"}).
func registeredMetricRows(s *goSource) metricRows {
	rows := metricRows{}
	eachSyntaxNode(s, func(call *ast.CallExpr) {
		for _, kind := range []string{"Counter", "Gauge", "Histogram", "Summary"} {
			if !strings.HasPrefix(unqualified(call.Fun), "New"+kind) {
				continue
			}
			var labels []string
			if len(call.Args) > 1 {
				for _, label := range literalElements(call.Args[1]) {
					labels = append(labels, s.text(label))
				}
			}
			options := literalFields(call.Args[0])
			rows.add(s.text(options["Name"]), strings.ToLower(kind), s.text(options["Help"]), labels...)
		}
	})
	return rows
}

func outboxMetricRows(t *testing.T) metricRows {
	s := parseGoSource(t, "cmd/holdfast/outbox")
	rows := registeredMetricRows(s)
	delete(rows, "holdfast_outbox_?") // the body of gauge
	eachSyntaxNode(s, func(call *ast.CallExpr) {
		if unqualified(call.Fun) == "gauge" {
			rows.add("holdfast_outbox_"+s.text(call.Args[0]), "gauge", s.text(call.Args[1]))
		}
	})
	return rows
}

// streamMetricLabels has the labels of the metrics of package monitor, by the start of their names. The first match counts.
var streamMetricLabels = []struct{ prefix, labels string }{
	{"holdfast_consumer_", "account consumer stream"},
	{"holdfast_jobs", "account consumer state stream"},
	{"holdfast_limit_", "account consumer limit stream"},
	{"holdfast_metrics_", ""},
	{"holdfast_source_", "account origin stream"},
	{"holdfast_stream_put_off_", "account cause stream"},
	{"holdfast_stream_", "account stream"},
	{"holdfast_task_events_", "account event stream task"},
	{"holdfast_task_", "account stream task"},
	{"", "?"},
}

func streamMetricRows(t *testing.T) metricRows {
	s, rows := parseGoSource(t, "node/monitor"), metricRows{}
	add := func(description ast.Expr, kind string) {
		fields := literalElements(description)
		for _, family := range streamMetricLabels {
			if name := s.text(fields[0]); strings.HasPrefix(name, family.prefix) {
				rows.add(name, kind, s.text(fields[1]), strings.Fields(family.labels)...)
				return
			}
		}
	}
	for _, description := range literalFields(s.values["gaugeTable"]) {
		add(description, "gauge")
	}
	eachSyntaxNode(s, func(call *ast.CallExpr) {
		if method, ok := call.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "newFamily" && unqualified(method.X) != "" {
			add(s.values[unqualified(method.X)], strings.ToLower(strings.TrimPrefix(unqualified(call.Args[0]), "MetricType_")))
		}
	})
	return rows
}

func nodeMetricRows(t *testing.T) metricRows {
	s := parseGoSource(t, "node/metrics")
	rows := registeredMetricRows(s)
	ast.Walk(emitterScope{s, rows, map[string][]string{}}, s.functions["Collect"])
	return rows
}

// emitterScope follows the emitters of package metrics through every branch, and adds a row for each metric that they send.
type emitterScope struct {
	source    *goSource
	rows      metricRows
	variables map[string][]string // the labels of each emitter
}

func (s emitterScope) Visit(n ast.Node) ast.Visitor {
	switch n := n.(type) {
	case *ast.BlockStmt:
		s.variables = maps.Clone(s.variables)
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			s.variables[unqualified(n.Lhs[i])] = s.labels(value)
		}
	case *ast.CallExpr:
		name := unqualified(n.Fun)
		if kind, ok := map[string]string{"gauge": "gauge", "counter": "counter", "eventCounter": "counter"}[name]; ok {
			s.rows.add("holdfast_"+s.source.text(n.Args[0]), kind, s.source.text(n.Args[1]), s.labels(n.Fun)...)
		} else if f := s.source.functions[name]; f != nil {
			for i, param := range f.Type.Params.List {
				if unqualified(param.Type) == "emitter" {
					ast.Walk(emitterScope{s.source, s.rows, map[string][]string{param.Names[0].Name: s.labels(n.Args[i])}}, f)
				}
			}
		}
	}
	return s
}

func (s emitterScope) labels(e ast.Expr) []string {
	switch e := e.(type) {
	case *ast.Ident:
		return slices.Clone(s.variables[e.Name])
	case *ast.SelectorExpr:
		return s.labels(e.X)
	case *ast.CallExpr:
		if unqualified(e.Fun) == "withLabels" {
			labels := s.labels(e.Fun)
			for pair := range slices.Chunk(e.Args, 2) {
				labels = append(labels, s.source.text(pair[0]))
			}
			return labels
		}
	}
	return nil
}
