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

// agentsConfig is the command line of the agent benchmark.
type agentsConfig struct {
	resumableConfig

	Python   string `required:"" placeholder:"FILE" help:"A Python with the packages of requirements.txt."`
	Only     string `placeholder:"REGEXP" help:"Only the rows with a matching title."`
	Rounds   int    `default:"3" help:"Rounds; every value is a median over them."`
	Holdfast string `type:"existingfile" placeholder:"FILE" help:"Measure this binary instead of a new build."`
}

const (
	// plainAgent is the agent without any engine. Its rate is the most that an engine can reach.
	plainAgent kind = "plain"
	// unstreamed is Holdfast with an adapter that streams no tokens, like that of DBOS.
	unstreamed kind = "unstreamed"
	// opApprove is opRun with an approval in each turn, which suspends the job.
	opApprove op = "approve"

	toolResultBytes = 20_000
	agentTimeout    = 10 * time.Minute
)

// An agentRow has each system's turns per second, and the kilobytes that Holdfast's client has read per turn.
type agentRow struct {
	title string
	step  step
	rates map[kind]series
	read  series
}

func agentRows() []agentRow {
	row := func(title string, o op, agents, turns int) agentRow {
		rates := map[kind]series{holdfast: {}}
		if o == opRun {
			rates = map[kind]series{holdfast: {}, unstreamed: {}, dbos: {}, plainAgent: {}}
		}
		return agentRow{title, step{Op: o, Parallel: agents, Jobs: turns, Payload: toolResultBytes}, rates, series{}}
	}
	return []agentRow{
		row("One agent of 50 turns", opRun, 1, 50),
		row("One agent of 200 turns", opRun, 1, 200),
		row("64 agents of 10 turns", opRun, 64, 10),
		row("10 turns that each wait for an approval", opApprove, 1, 10),
		row("50 turns that each wait for an approval", opApprove, 1, 50),
	}
}

// An agentsRun compares Pydantic AI's agents on Holdfast and on DBOS.
type agentsRun struct {
	c        *agentsConfig
	launcher *launcher
	rows     []agentRow
	log      io.Writer
	versions string
}

func measureAgents(ctx context.Context, c *agentsConfig, out, log io.Writer) error {
	only, err := regexp.Compile(c.Only)
	if err != nil {
		return fmt.Errorf("--only: %w", err)
	}
	rows := slices.DeleteFunc(agentRows(), func(r agentRow) bool { return !only.MatchString(r.title) })
	if len(rows) == 0 || c.Rounds < 1 {
		return errors.New("--only must match a row, and --rounds must be positive")
	}
	to := section{"<!-- bench-agents: begin (replaced by make bench-agents; do not edit) -->", "<!-- bench-agents: end -->"}
	return runResumable(ctx, &c.resumableConfig, to, out, func(l *launcher, dir string, saved *savedRuns) (string, error) {
		l.bin.holdfast = cmp.Or(c.Holdfast, l.bin.holdfast)
		r := &agentsRun{c: c, launcher: l, rows: rows, log: log}
		systems := []kind{holdfast, unstreamed, dbos, plainAgent}
		for round := range c.Rounds {
			for turn := range systems {
				k := systems[(turn+round)%len(systems)]
				key := fmt.Sprintln("agents", round, k, c.Only, c.Holdfast)
				measured, err := resume(saved, key, func() (map[int]agentMeasurement, error) {
					return r.measureSystem(ctx, round, k, filepath.Join(dir, "agents", string(k)))
				})
				if err != nil {
					return "", fmt.Errorf("%s: %w", k, err)
				}
				for i, m := range measured {
					rows[i].rates[k][round], r.versions = m.Figure, m.Versions
					if k == holdfast {
						rows[i].read[round] = m.Kilobytes
					}
				}
			}
		}
		return r.report(), nil
	})
}

func (r *agentsRun) report() string {
	t := &table{head: []string{
		"Turns per second", "Holdfast", "DBOS", "Times faster", "Times faster without streaming", "Without durability",
		"Read from Holdfast, kB per turn",
	}}
	for _, row := range r.rows {
		t.add(row.title, value(row.rates[holdfast].spread()), medianOf(row.rates[dbos]),
			ratio(row.rates[holdfast].ratioTo(row.rates[dbos]), noiseLow, noiseHigh),
			ratio(row.rates[unstreamed].ratioTo(row.rates[dbos]), noiseLow, noiseHigh),
			medianOf(row.rates[plainAgent]), medianOf(row.read))
	}
	return fmt.Sprintf("%s. Rounds: %d.\n\n%s", r.versions, r.c.Rounds, t)
}

// measureSystem starts a server and its load generator, warms them up, and measures each of the system's rows once.
func (r *agentsRun) measureSystem(ctx context.Context, round int, k kind, dir string) (
	byRow map[int]agentMeasurement, err error,
) {
	s := &jobSystem{}
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(dir)) }()
	if err := r.startSystem(ctx, s, k, dir); err != nil {
		return nil, err
	}
	if _, err := r.measure(ctx, s, step{Op: opRun, Parallel: 8, Jobs: 5, Payload: toolResultBytes}); err != nil {
		return nil, fmt.Errorf("warming up: %w", err)
	}
	byRow = map[int]agentMeasurement{}
	for i, row := range r.rows {
		if row.rates[k] == nil {
			continue
		}
		m, err := r.measure(ctx, s, row.step)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", row.title, err)
		}
		byRow[i] = m
		_, _ = fmt.Fprintf(r.log, "round %d, %-40s %-10s %8s, %s + %s CPU µs per turn\n",
			round+1, row.title, k, number(m.Figure), number(m.ServerCPU), number(m.ClientCPU))
	}
	return byRow, nil
}

func (r *agentsRun) startSystem(ctx context.Context, s *jobSystem, k kind, dir string) (err error) {
	switch k {
	case holdfast, unstreamed:
		s.system, err = r.launcher.launch(ctx, holdfast, 1, dir)
	case dbos:
		s.system, err = startPeerServer(ctx, k, dir)
	default:
		s.system = &system{stop: func() error { return nil }, logs: func() string { return "" }}
	}
	if err != nil {
		return err
	}
	s.driver, err = startDriver(ctx, []string{
		"env", "PYTHONPATH=" + filepath.Join(r.c.Root, "clients", "python", "src"),
		r.c.Python, filepath.Join(r.c.Root, "testenv", "clients", "agentbench.py"), string(k), s.urls,
	})
	return err
}

// An agentMeasurement has figures per turn.
type agentMeasurement struct {
	Figure, ServerCPU, ClientCPU float64
	Kilobytes                    float64 // read from Holdfast
	Versions                     string
}

func (r *agentsRun) measure(ctx context.Context, s *jobSystem, work step) (m agentMeasurement, err error) {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	server, client, beforeErr := s.cpu()
	began := time.Now()
	res, err := s.driver.do(ctx, work)
	took := time.Since(began)
	serverAfter, clientAfter, afterErr := s.cpu()
	if err := errors.Join(err, beforeErr, afterErr); err != nil {
		return m, fmt.Errorf("%w\n%s", err, s.logs())
	}
	turns := float64(res.Jobs)
	return agentMeasurement{
		Figure:    turns / took.Seconds(),
		ServerCPU: (serverAfter - server).Seconds() * 1e6 / turns,
		ClientCPU: (clientAfter - client).Seconds() * 1e6 / turns,
		Kilobytes: float64(res.Bytes) / 1e3 / turns,
		Versions:  res.Versions,
	}, nil
}
