package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

// workflowsConfig is the command line of the workflow benchmark.
type workflowsConfig struct {
	resumableConfig

	Only     string        `placeholder:"REGEXP" help:"Only the rows with a matching title."`
	Systems  []kind        `default:"holdfast,restate,dbos" enum:"holdfast,restate,dbos" help:"Systems to measure."`
	Rounds   int           `default:"3" help:"Rounds; every value is a median over them."`
	Duration time.Duration `default:"2s" help:"Length of a measurement."`
	Holdfast string        `type:"existingfile" placeholder:"FILE" help:"Measure this binary instead of a new build."`
}

const (
	restate kind = "restate"
	dbos    kind = "dbos"

	// The workflows of ../clients/workflowbench.mjs.
	opSteps op = "steps"
	opMap   op = "map"
)

// A workflowRow has the median latency of one caller, or the rate of several.
type workflowRow struct {
	title   string
	step    step
	figures map[kind]series
}

func workflowRows() []workflowRow {
	row := func(title string, workflow op, count, bytes, callers int) workflowRow {
		return workflowRow{
			title,
			step{Op: workflow, Jobs: count, Payload: bytes, Parallel: callers},
			map[kind]series{holdfast: {}, restate: {}, dbos: {}},
		}
	}
	return []workflowRow{
		row("Enqueue to result, ms", opSteps, 0, 0, 1),
		row("3 steps, ms", opSteps, 3, 16, 1),
		row("3 steps, 64 callers, per second", opSteps, 3, 16, 64),
		row("Map over 1,000, ms", opMap, 1000, 0, 1),
		row("100 steps of 2 kB, ms", opSteps, 100, 2000, 1),
		row("100 steps of 2 kB, 16 callers, per second", opSteps, 100, 2000, 16),
		row("1,000 steps of 2 kB, ms", opSteps, 1000, 2000, 1),
	}
}

// lead returns how many times faster Holdfast is than the better peer.
func (r *workflowRow) lead() (least spread) {
	for _, peer := range []kind{restate, dbos} {
		lead := r.figures[holdfast].ratioTo(r.figures[peer])
		if r.step.Parallel == 1 {
			lead = r.figures[peer].ratioTo(r.figures[holdfast])
		}
		if lead.n > 0 && (least.n == 0 || lead.median < least.median) {
			least = lead
		}
	}
	return least
}

// A workflowsRun compares durable workflows with Restate and DBOS.
type workflowsRun struct {
	c        *workflowsConfig
	launcher *launcher
	rows     []workflowRow
	log      io.Writer
}

func measureWorkflows(ctx context.Context, c *workflowsConfig, out, log io.Writer) error {
	only, err := regexp.Compile(c.Only)
	if err != nil {
		return fmt.Errorf("--only: %w", err)
	}
	rows := slices.DeleteFunc(workflowRows(), func(r workflowRow) bool { return !only.MatchString(r.title) })
	if len(rows) == 0 || c.Rounds < 1 || c.Duration <= 0 {
		return errors.New("--only must match a row, and --rounds and --duration must be positive")
	}
	to := section{
		"<!-- bench-workflows: begin (replaced by make bench-workflows; do not edit) -->", "<!-- bench-workflows: end -->",
	}
	return runResumable(ctx, &c.resumableConfig, to, out, func(l *launcher, dir string, saved *savedRuns) (string, error) {
		l.bin.holdfast = cmp.Or(c.Holdfast, l.bin.holdfast)
		r := &workflowsRun{c, l, rows, log}
		for round := range c.Rounds {
			key := fmt.Sprintln("workflows", round, c.Only, c.Systems, c.Duration, c.Holdfast)
			measured, err := resume(saved, key, func() ([]rowFigure, error) {
				return r.runRound(ctx, round, filepath.Join(dir, "workflows"))
			})
			if err != nil {
				return "", err
			}
			for _, m := range measured {
				rows[m.Row].figures[m.System][round] = m.Figure
			}
		}
		t := &table{head: []string{"Workflow", "Holdfast", "Restate", "DBOS", "Times faster than the better peer"}}
		for _, row := range rows {
			t.add(row.title, value(row.figures[holdfast].spread()), medianOf(row.figures[restate]),
				medianOf(row.figures[dbos]), ratio(row.lead(), noiseLow, noiseHigh))
		}
		return fmt.Sprintf("Rounds: %d of %v.\n\n%s", c.Rounds, c.Duration, t), nil
	})
}

// runRound starts new systems, which take turns on each row.
func (r *workflowsRun) runRound(ctx context.Context, round int, dir string) (measured []rowFigure, err error) {
	systems := jobSystems{}
	defer func() {
		for _, s := range systems {
			err = errors.Join(err, s.close())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	for _, k := range r.c.Systems {
		systems[string(k)] = &jobSystem{}
		if err := r.startSystem(ctx, systems[string(k)], k, filepath.Join(dir, string(k))); err != nil {
			return nil, fmt.Errorf("starting %s: %w", k, err)
		}
	}
	for i, row := range r.rows {
		for turn := range r.c.Systems {
			k := r.c.Systems[(turn+round+i)%len(r.c.Systems)]
			if err := restBy(ctx, systems.cpu); err != nil {
				return nil, err
			}
			m, err := r.measure(ctx, systems[string(k)], row.step)
			if err != nil {
				return nil, fmt.Errorf("%s on %s: %w", row.title, k, err)
			}
			measured = append(measured, rowFigure{Row: i, System: k, Figure: m.Figure})
			_, _ = fmt.Fprintf(r.log, "round %d, %-42s %-8s %8s, %s + %s CPU µs per workflow\n",
				round+1, row.title, k, number(m.Figure), number(m.ServerCPU), number(m.ClientCPU))
		}
	}
	return measured, nil
}

// startSystem starts a server and its load generator, and warms them up.
func (r *workflowsRun) startSystem(ctx context.Context, s *jobSystem, k kind, dir string) (err error) {
	if k == holdfast {
		s.system, err = r.launcher.launch(ctx, k, 1, dir)
	} else {
		s.system, err = startPeerServer(ctx, k, dir)
	}
	if err != nil {
		return err
	}
	script := filepath.Join(r.c.Root, "testenv", "clients", "workflowbench.mjs")
	s.driver, err = startDriver(ctx, []string{"node", script, string(k), s.urls})
	if err != nil {
		return err
	}
	_, err = r.measure(ctx, s, step{Op: opSteps, Jobs: 3, Payload: 16, Parallel: 8})
	return err
}

func (r *workflowsRun) measure(ctx context.Context, s *jobSystem, work step) (jobMeasurement, error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout+r.c.Duration)
	defer cancel()
	work.Millis = r.c.Duration.Seconds() * 1e3
	server, client, beforeErr := s.cpu()
	began := time.Now()
	res, err := s.driver.do(ctx, work)
	m := jobMeasurement{Figure: float64(res.Jobs) / time.Since(began).Seconds()}
	serverAfter, clientAfter, afterErr := s.cpu()
	if err := errors.Join(err, beforeErr, afterErr); err != nil {
		return m, fmt.Errorf("%w\n%s", err, s.logs())
	}
	if work.Parallel == 1 {
		m.Figure = res.Median
	}
	m.ServerCPU = (serverAfter - server).Seconds() * 1e6 / float64(res.Jobs)
	m.ClientCPU = (clientAfter - client).Seconds() * 1e6 / float64(res.Jobs)
	return m, nil
}
