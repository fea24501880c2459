package main

import (
	"strings"
	"testing"
)

func TestSteadyReportShowsTheTailAndTheDrift(t *testing.T) {
	t.Parallel()
	even, slowing := make([]float64, 1000), make([]float64, 1000)
	for job := range even {
		even[job] = 2
		slowing[job] = float64(1 + job/200)
	}
	for job := range 10 {
		slowing[500+job] = 40
	}
	slowing[500] = 100
	c := &steadyConfig{Systems: []kind{holdfast, baseline}}
	text := c.report(map[kind][]steadyResult{holdfast: {summarizeDelays(even)}, baseline: {summarizeDelays(slowing)}})
	for _, want := range []string{
		"Median delay, ms | 2.00 | 3.00 | 0.67 |", "p99, ms | 2.00 | 40.0 | 0.05 |", "p99.9, ms | 2.00 | 100 | 0.02 |",
		"first's | 1.00 | 5.00 | 0.20 |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}
