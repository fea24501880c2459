package main

import (
	"context"
	"fmt"
	"slices"
)

// defaultBudget in --budgets runs a node without --memory.
const defaultBudget = "default"

// memory measures one node's rates by its memory budget. The budgets take turns, as the systems of the comparison do.
func (r *jobsRun) memory(ctx context.Context) (string, error) {
	results := &peerResults{rounds: map[cell][]jobMeasurement{}}
	p := &peerRun{jobsRun: r, peerResults: results, drivers: map[string][]string{}}
	drivers, err := buildDrivers(ctx, r.c.Root, []contender{{name: "go", kind: holdfast}})
	if err != nil {
		return "", err
	}
	works := slices.DeleteFunc(jobWorks(), func(w jobWork) bool {
		return !slices.Contains([]string{"backlog", "mixed", "enqueue", "bulk"}, w.name)
	})
	p.flags = map[string][]string{}
	for _, budget := range r.c.Budgets {
		p.contenders = append(p.contenders, contender{name: budget, title: budget, kind: holdfast, nodes: 1})
		p.drivers[budget] = drivers["go"]
		if budget != defaultBudget {
			p.flags[budget] = []string{"--memory=" + budget}
		}
		for _, w := range works {
			p.rows = append(p.rows, jobRow{ours: cell{w.name, budget}})
		}
	}
	if err := p.runRounds(ctx, "memory"); err != nil {
		return "", err
	}
	t := &table{head: []string{"`--memory`"}}
	for _, w := range works {
		t.head = append(t.head, w.title+", per second")
	}
	t.head = append(t.head, "Peak RSS, MiB")
	for _, budget := range r.c.Budgets {
		cells := []string{budget}
		for _, w := range works {
			cells = append(cells, value(p.figures(cell{w.name, budget}).spread()))
		}
		// The peak after the last workload covers the whole round.
		peak := p.series(cell{works[len(works)-1].name, budget}, func(m jobMeasurement) float64 { return m.PeakMiB })
		t.add(append(cells, value(peak.spread()))...)
	}
	return fmt.Sprintf("Rounds: %d, jobs: %d.\n\n%s", r.c.Rounds, r.c.Size, t), nil
}
