package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// baseline is an earlier release of Holdfast.
	baseline kind = "baseline"
	// clusterWarmUp is the length of a warm-up as a share of a measurement.
	clusterWarmUp = 0.3
)

// clusterFigures are the results of one condition, by row and system.
type clusterFigures map[string]map[kind]series

// A clusterRun measures replicated systems on simulated disks and networks.
type clusterRun struct {
	c     *clusterConfig
	bin   binaries
	dir   string
	saved *savedRuns
	log   io.Writer
}

// measureCluster runs the cluster benchmark and writes the report to out, progress to log.
func measureCluster(ctx context.Context, c *clusterConfig, out, log io.Writer) error {
	selected, err := c.conditions()
	if err != nil {
		return err
	}
	sizes, err := c.describe(ctx)
	if err != nil {
		return err
	}
	saved, err := openSavedRuns(c.Resume)
	if err != nil {
		return err
	}
	return withBuild(ctx, &reportConfig{Root: c.Root, Dir: c.Dir}, saved, func(l *launcher, dir, heading string) error {
		r := &clusterRun{c: c, bin: l.bin, dir: dir, saved: saved, log: log}
		r.bin.holdfast = cmp.Or(c.Holdfast, r.bin.holdfast)
		results := clusterResults{}
		var failed error
		for _, cond := range selected {
			figures, err := r.measure(ctx, &cond)
			if err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", cond.name, err))
			} else {
				results[cond.name] = figures
			}
			if ctx.Err() != nil {
				break
			}
		}
		return errors.Join(failed, results.publish(c, heading+"\n"+sizes, out))
	})
}

// conditions checks the configuration, and returns the chosen conditions with their chosen rows.
func (c *clusterConfig) conditions() (selected []condition, _ error) {
	for _, cond := range conditions() {
		cond.rows = slices.DeleteFunc(slices.Clone(cond.rows), func(row clusterRow) bool {
			return !chosen(c.Rows, row.name) || len(c.systemsFor(&cond, &row)) == 0
		})
		// Without a baseline, the conditions that only compare with it run on request.
		compared := c.Baseline != "" || len(c.Conditions) > 0 || slices.Contains(publishedConditions(), cond.name)
		if chosen(c.Conditions, cond.name) && compared && len(cond.rows) > 0 {
			selected = append(selected, cond)
		}
	}
	switch {
	case c.Rounds < 1 || c.Duration <= 0:
		return nil, errors.New("--rounds and --duration must be positive")
	case c.Baseline == "" && slices.Contains(c.Systems, string(baseline)):
		return nil, errors.New("--systems=baseline needs --baseline, the binary of an earlier release")
	case c.Update && len(c.Conditions)+len(c.Rows)+len(c.Systems) > 0:
		return nil, errors.New("--update replaces whole tables: leave out --conditions, --rows and --systems")
	case len(selected) == 0:
		return nil, errors.New("none of these rows runs here: widen --conditions, --rows or --systems")
	}
	return selected, nil
}

// systemsFor returns the chosen systems that run a row.
func (c *clusterConfig) systemsFor(cond *condition, row *clusterRow) []kind {
	all := []kind{holdfast}
	if c.Baseline != "" {
		all = append(all, baseline)
	}
	if row.work.steps == 0 {
		all = append(all, cond.peers...)
	}
	return slices.DeleteFunc(all, func(k kind) bool { return !chosen(c.Systems, string(k)) })
}

// describe returns the report's sentences about the sizes and the baseline.
func (c *clusterConfig) describe(ctx context.Context) (string, error) {
	text := fmt.Sprintf("Rounds: %d of %v.", c.Rounds, c.Duration)
	if c.Baseline == "" {
		return text, nil
	}
	out, err := exec.CommandContext(ctx, c.Baseline, "version").Output()
	if err != nil {
		return "", fmt.Errorf("asking --baseline for its version: %w", err)
	}
	version, _, _ := strings.Cut(string(out), "\n")
	return fmt.Sprintf("%s The baseline is %#q.", text, version), nil
}

// measure starts the systems of a condition, which then take turns on each row in all rounds that are not saved.
func (r *clusterRun) measure(ctx context.Context, cond *condition) (_ clusterFigures, err error) {
	dir := filepath.Join(r.dir, cond.name)
	systems := jobSystems{}
	defer func() {
		for _, s := range systems {
			err = errors.Join(err, s.close())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	figures := clusterFigures{}
	for _, row := range cond.rows {
		figures[row.name] = map[kind]series{holdfast: {}, baseline: {}, streamAlways: {}, river: {}, graphile: {}}
	}
	for round := range r.c.Rounds {
		key := fmt.Sprintln("cluster", cond.name, round, r.c.Rows, r.c.Systems, r.c.Duration,
			r.c.Baseline, r.c.Holdfast, r.c.HoldfastArgs)
		measured, err := resume(r.saved, key, func() ([]rowFigure, error) {
			if len(systems) == 0 {
				if err := r.startAll(ctx, cond, systems, dir); err != nil {
					return nil, err
				}
			}
			return r.runRound(ctx, cond, round, systems)
		})
		if err != nil {
			return nil, err
		}
		for _, m := range measured {
			figures[cond.rows[m.Row].name][m.System][round] = m.Figure
		}
	}
	return figures, nil
}

func (r *clusterRun) runRound(ctx context.Context, cond *condition, round int, systems jobSystems) ([]rowFigure, error) {
	var measured []rowFigure
	for i, row := range cond.rows {
		order := r.c.systemsFor(cond, &row)
		for turn := range order {
			k := order[(turn+round+i)%len(order)]
			s := systems[string(k)]
			figure, err := r.measureRow(ctx, cond, &row, &jobTrial{system: s, all: systems}, r.c.Duration)
			if err != nil {
				return nil, fmt.Errorf("%s on %s: %w\n%s", row.name, k, err, s.logs())
			}
			measured = append(measured, rowFigure{i, k, figure})
			_, _ = fmt.Fprintf(r.log, "%-8s round %d, %-9s %-8s %8s\n", cond.name, round+1, row.name, k, number(figure))
		}
	}
	return measured, nil
}

// startAll starts and warms up the systems side by side. It adds them to systems also after an error.
func (r *clusterRun) startAll(ctx context.Context, cond *condition, systems jobSystems, dir string) error {
	var needed []contender
	for _, k := range r.c.systemsFor(cond, &cond.rows[0]) { // only the last row can have fewer systems
		systems[string(k)] = &jobSystem{}
		if cond.rows[0].mode == "" {
			needed = append(needed, contender{name: string(k), kind: k})
		}
	}
	drivers, err := buildDrivers(ctx, r.c.Root, needed)
	if err != nil {
		return err
	}
	var g errgroup.Group
	for name, s := range systems {
		g.Go(func() (err error) {
			s.system, err = r.start(ctx, cond, kind(name), filepath.Join(dir, name))
			if err != nil {
				return fmt.Errorf("starting %s: %w", name, err)
			}
			if command := drivers[name]; command != nil {
				if err := s.attach(ctx, slices.Concat(command, []string{s.urls, clusterConnections})); err != nil {
					return err
				}
			}
			length := time.Duration(float64(r.c.Duration) * clusterWarmUp)
			if _, err := r.measureRow(ctx, cond, &cond.rows[0], &jobTrial{system: s}, length); err != nil {
				return fmt.Errorf("warming up %s: %w\n%s", name, err, s.logs())
			}
			return nil
		})
	}
	return g.Wait()
}

// measureRow returns the figure of one row on the trial's system.
func (r *clusterRun) measureRow(
	ctx context.Context, cond *condition, row *clusterRow, t *jobTrial, length time.Duration,
) (float64, error) {
	if row.mode == "" {
		t.work = &row.work
		s := row.work.step(1, length)
		s.Jobs = max(int(float64(row.jobs)*length.Seconds()), 1)
		m, err := t.run(ctx, s)
		return m.Figure, err
	}
	if err := restBy(ctx, t.all.cpu); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, length+measureTimeout)
	defer cancel()
	w := work{mode: row.mode, flags: row.flags + " " + cond.flags, length: 1}
	args := append(w.args(length, pace{}), "--json", "--url", t.system.urls, "--replicas", fmt.Sprint(clusterNodes))
	res, err := jsbench(r.bin.jsbench)(ctx, args...)
	if err == nil && t.system.slowFollower != nil {
		err = checkFollows(ctx, t.system.slowFollower)
	}
	if row.latency {
		return res.P50 / 1e3, err
	}
	return res.Rate, err
}
