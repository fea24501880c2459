package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

const (
	// growthFactor is how many times larger the large run of a work is.
	growthFactor = 10
)

func growthSection() section {
	return section{"<!-- bench-growth: begin (replaced by make bench-growth; do not edit) -->", "<!-- bench-growth: end -->"}
}

// A growthRun measures each work on Holdfast at two sizes.
type growthRun struct {
	r            *runner
	saved        *savedRuns
	small, large *Config
	rows         map[string]*growthRow // by the name of the work
}

// A growthRow holds the rates of one work by round. A round in which a run failed is missing.
type growthRow struct{ small, large series }

// measureGrowth runs the growth benchmark and writes the report to out, progress to log.
func measureGrowth(ctx context.Context, c *growthConfig, out, log io.Writer) error {
	g, err := newGrowthRun(c, &runner{log: log})
	if err != nil {
		return err
	}
	measure := func(l *launcher, dir string, saved *savedRuns) (string, error) {
		g.saved = saved
		secure := &launcher{bin: l.bin, secure: true}
		g.r.dir, g.r.launch, g.r.launchSecure, g.r.load = dir, l.launch, secure.launch, jsbench(l.bin.jsbench)
		err := g.run(ctx)
		return fmt.Sprintf("Rounds: %d, scale: %g.\n\n%s", c.Rounds, c.Scale, g.table()), errors.Join(err, judge(g.r.done))
	}
	return runResumable(ctx, &c.resumableConfig, growthSection(), out, measure)
}

func newGrowthRun(c *growthConfig, r *runner) (*growthRun, error) {
	small := Config{
		Rounds: c.Rounds, Scale: c.Scale, Duration: c.Duration, Work: c.Work,
		Nodes: []int{clusterNodes}, Systems: []kind{holdfast},
	}
	if err := small.Validate(); err != nil {
		return nil, err
	}
	large := small
	large.Scale *= growthFactor
	r.paces = make(map[place]pace)
	g := &growthRun{r: r, saved: &savedRuns{}, small: &small, large: &large, rows: make(map[string]*growthRow)}
	for _, w := range small.works() {
		switch {
		case !w.latency:
			g.rows[w.name] = &growthRow{small: series{}, large: series{}}
		case len(c.Work) > 0:
			return nil, fmt.Errorf("--work %q runs at a fixed rate, so it has no rate to compare; leave it out", w.name)
		}
	}
	return g, nil
}

func (g *growthRun) run(ctx context.Context) error {
	for round := range g.small.Rounds {
		for _, secure := range []bool{false, true} {
			f := &fleet{r: g.r, round: round + 1, nodes: clusterNodes, secure: secure, running: make(map[kind]*system)}
			if err := errors.Join(g.measure(ctx, f), f.stop()); err != nil {
				return err
			}
		}
	}
	return nil
}

// measure runs the works of a fleet on one cluster, which it replaces after a failure.
func (g *growthRun) measure(ctx context.Context, f *fleet) error {
	large := g.large.works()
	for i, w := range g.small.works() {
		if g.rows[w.name] == nil || w.secure != f.secure {
			continue
		}
		key := fmt.Sprintln("growth", w.name, f.round, g.small.Scale, g.small.Duration)
		rates, err := resume(g.saved, key, func() ([]float64, error) { return g.bracket(ctx, f, &w, &large[i]) })
		if err == nil {
			g.rows[w.name].small[f.round] = (rates[0] + rates[2]) / 2
			g.rows[w.name].large[f.round] = rates[1]
			continue
		}
		if !errors.Is(err, errFailed) || ctx.Err() != nil {
			return err
		}
		g.r.say("%s\n", f.running[holdfast].logs())
		err = f.stop()
		if clear(f.running); err != nil {
			return err
		}
	}
	return nil
}

// bracket runs the large size between two small runs, so that the age of the cluster and the speed of the machine
// affect both sizes alike. It returns the three rates, or errFailed.
func (g *growthRun) bracket(ctx context.Context, f *fleet, small, large *work) (rates []float64, _ error) {
	if f.running[holdfast] == nil {
		g.r.c = g.small
		if err := f.start(ctx, holdfast); err != nil {
			return nil, err
		}
	}
	for _, w := range []*work{small, large, small} {
		g.r.c = g.small
		if w == large {
			g.r.c = g.large
		}
		m := f.one(ctx, holdfast, *w)
		g.r.note(m, fmt.Sprintf("%s, scale %g", w.title, g.r.c.Scale))
		if m.Err != "" {
			return nil, errFailed
		}
		rates = append(rates, m.Result.Rate)
	}
	return rates, nil
}

func (g *growthRun) table() *table {
	out := &table{head: []string{"messages/s", "at its size", "at ten times", "ratio"}}
	for _, w := range slices.DeleteFunc(g.small.works(), func(w work) bool { return g.rows[w.name] == nil }) {
		row := g.rows[w.name]
		out.add("`"+w.name+"`", medianCell(row.small), medianCell(row.large), value(row.large.ratioTo(row.small)))
	}
	return out
}
