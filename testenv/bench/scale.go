package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

func scaleSection() section {
	return section{"<!-- bench-scale: begin (replaced by make bench-scale; do not edit) -->", "<!-- bench-scale: end -->"}
}

// A scaleWork is one table of the report.
type scaleWork struct {
	name, title string
	full        int    // its size
	unit        string // of the size
	measure     func(*scaleTrial, context.Context) error
}

func scaleWorks() []scaleWork {
	return []scaleWork{
		{"queues", "Queues with a consumer each", 100_000, "queues", (*scaleTrial).queues},
		{"budget", "The same with `" + queuesBudget + "`", 100_000, "queues", (*scaleTrial).queuesInBudget},
		{"backlog", "Queued messages of 128 B", 10_000_000, "messages", (*scaleTrial).backlog},
		{"drained", "A drained queue", 900, "MB", (*scaleTrial).drained},
		{"ephemeral", "Rounds of ephemeral consumers", 12_000, "per round", (*scaleTrial).ephemeral},
	}
}

// A reading is one figure of a trial.
type reading struct {
	title string
	value float64
}

// A scaleTrial is one work at one size.
type scaleTrial struct {
	c        *scaleConfig
	launcher *launcher
	dir      string // of the running system
	log      io.Writer
	size     int
	readings []reading
}

func (t *scaleTrial) record(r reading) {
	t.readings = append(t.readings, r)
	_, _ = fmt.Fprintf(t.log, "  %s: %s\n", r.title, number(r.value))
}

// measureScale runs the scale benchmark and writes the report to out, progress to log.
func measureScale(ctx context.Context, c *scaleConfig, out, log io.Writer) error {
	outOfRange := func(x float64) bool { return !(x > 0 && x <= maxScale) }
	if len(c.Sizes) == 0 || slices.ContainsFunc(c.Sizes, outOfRange) || c.Settle <= 0 {
		return fmt.Errorf("--sizes must be above 0 and at most %d, and --settle positive", maxScale)
	}
	measure := func(l *launcher, dir string, saved *savedRuns) (string, error) {
		l.holdfastArgs = c.HoldfastArgs
		var text []string
		if len(c.HoldfastArgs) > 0 {
			text = append(text, "Holdfast ran with `"+strings.Join(c.HoldfastArgs, " ")+"`.\n")
		}
		var failed error
		for _, w := range scaleWorks() {
			if !slices.Contains(c.Work, w.name) {
				continue
			}
			key := fmt.Sprintln("scale", w.name, c.Sizes, c.Settle, c.JetStream, c.HoldfastArgs)
			results, err := resume(saved, key, func() (string, error) {
				return w.measureSizes(ctx, &scaleTrial{c: c, launcher: l, dir: filepath.Join(dir, "system"), log: log})
			})
			text = append(text, results)
			failed = errors.Join(failed, err)
			if ctx.Err() != nil {
				break
			}
		}
		return strings.Join(text, "\n"), failed
	}
	return runResumable(ctx, &c.resumableConfig, scaleSection(), out, measure)
}

// measureSizes runs a copy of a trial at each size, and returns the work's table.
func (w *scaleWork) measureSizes(ctx context.Context, template *scaleTrial) (_ string, failed error) {
	var trials []*scaleTrial
	for _, factor := range template.c.Sizes {
		t := *template
		t.size = max(int(float64(w.full)*factor), 1)
		_, _ = fmt.Fprintf(t.log, "%s: %s %s\n", w.title, count(t.size), w.unit)
		if err := w.measure(&t, ctx); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s at size %d: %w", w.name, t.size, err))
		}
		trials = append(trials, &t)
	}
	return scaleTable(w, trials).String(), failed
}

// scaleTable has a column per trial. A trial that failed has only its first readings.
func scaleTable(w *scaleWork, trials []*scaleTrial) *table {
	out := &table{head: []string{w.title}}
	var longest []reading
	for _, t := range trials {
		out.head = append(out.head, count(t.size)+" "+w.unit)
		if len(t.readings) > len(longest) {
			longest = t.readings
		}
	}
	for i, r := range longest {
		cells := []string{r.title}
		for _, t := range trials {
			if i >= len(t.readings) {
				cells = append(cells, "failed")
				continue
			}
			cells = append(cells, number(t.readings[i].value))
		}
		out.add(cells...)
	}
	return out
}

// on runs f on a new cluster, and removes the cluster afterwards.
func (t *scaleTrial) on(ctx context.Context, k kind, f func(*scaleCluster) error) (err error) {
	s, err := t.launcher.launch(ctx, k, clusterNodes, t.dir)
	if err != nil {
		return errors.Join(err, os.RemoveAll(t.dir))
	}
	defer func() { err = errors.Join(err, s.stop(), os.RemoveAll(t.dir)) }()
	c := &scaleCluster{system: s, dir: t.dir, jsbench: jsbench(t.launcher.bin.jsbench)}
	if err := c.connect(); err != nil {
		return err
	}
	defer c.js.Conn().Close()
	if err := f(c); err != nil {
		return fmt.Errorf("%s: %w\n%s", k.title(), err, s.logs())
	}
	return nil
}
