package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
)

// outputConfig is the command line of the benchmark of streamed output.
type outputConfig struct {
	resumableConfig

	Systems  []kind        `default:"holdfast,stream,dbos" enum:"holdfast,stream,dbos" help:"Systems to measure."`
	Jobs     int           `default:"100" help:"Jobs that stream at once, 50 tokens a second each."`
	Rounds   int           `default:"3" help:"Rounds; every value is a median over them."`
	Duration time.Duration `default:"4s" help:"Length of a measurement."`
	Holdfast string        `type:"existingfile" placeholder:"FILE" help:"Measure this binary instead of a new build."`
}

// ordinaryStream is Holdfast, with the tokens in a stream beside the queue.
const ordinaryStream kind = "stream"

// An outputRow has a system's median delay of a token in milliseconds, and its CPU time per token in microseconds.
type outputRow struct {
	title                       string
	delay, serverCPU, clientCPU series
}

func measureOutput(ctx context.Context, c *outputConfig, out, log io.Writer) error {
	if c.Jobs < 1 || c.Jobs > 1000 || c.Rounds < 1 || c.Duration <= 0 {
		return errors.New("--jobs must be from 1 to 1000, and --rounds and --duration must be positive")
	}
	rows := map[kind]outputRow{
		holdfast:       {"Holdfast, a job's output", series{}, series{}, series{}},
		ordinaryStream: {"Holdfast, an ordinary stream", series{}, series{}, series{}},
		dbos:           {"DBOS, a workflow's stream", series{}, series{}, series{}},
	}
	to := section{"<!-- bench-output: begin (replaced by make bench-output; do not edit) -->", "<!-- bench-output: end -->"}
	return runResumable(ctx, &c.resumableConfig, to, out, func(l *launcher, dir string, saved *savedRuns) (string, error) {
		l.bin.holdfast = cmp.Or(c.Holdfast, l.bin.holdfast)
		for round := range c.Rounds {
			for turn := range c.Systems {
				k := c.Systems[(turn+round)%len(c.Systems)]
				key := fmt.Sprintln("output", round, k, c.Jobs, c.Duration, c.Holdfast)
				m, err := resume(saved, key, func() (jobMeasurement, error) {
					return c.measureSystem(ctx, l, k, filepath.Join(dir, "output", string(k)))
				})
				if err != nil {
					return "", fmt.Errorf("%s: %w", k, err)
				}
				rows[k].delay[round] = m.Figure
				rows[k].serverCPU[round] = m.ServerCPU
				rows[k].clientCPU[round] = m.ClientCPU
				_, _ = fmt.Fprintf(log, "round %d, %-8s %8s ms, %s + %s CPU µs per token\n",
					round+1, k, number(m.Figure), number(m.ServerCPU), number(m.ClientCPU))
			}
		}
		t := &table{head: []string{
			"Tokens in", "Median delay, ms", "Times that of an ordinary stream", "Server + client CPU, µs per token",
		}}
		for _, k := range c.Systems {
			row := rows[k]
			t.add(row.title, value(row.delay.spread()), value(row.delay.ratioTo(rows[ordinaryStream].delay)),
				medianOf(row.serverCPU)+" + "+medianOf(row.clientCPU))
		}
		return fmt.Sprintf("Rounds: %d of %v, with %d jobs.\n\n%s", c.Rounds, c.Duration, c.Jobs, t), nil
	})
}

// measureSystem starts a server and its load generator, warms them up, and measures them once.
func (c *outputConfig) measureSystem(ctx context.Context, l *launcher, k kind, dir string) (m jobMeasurement, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout+c.Duration)
	defer cancel()
	s := &jobSystem{}
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(dir)) }()
	if k == dbos {
		s.system, err = startPeerServer(ctx, k, dir)
	} else {
		s.system, err = l.launch(ctx, holdfast, 1, dir)
	}
	if err != nil {
		return m, err
	}
	script := filepath.Join(c.Root, "testenv", "clients", "outputbench.mjs")
	s.driver, err = startDriver(ctx, []string{"node", script, string(k), s.urls})
	if err != nil {
		return m, err
	}
	if _, err := s.driver.do(ctx, step{Op: opRun, Parallel: c.Jobs, Millis: 1000}); err != nil {
		return m, err
	}
	server, client, beforeErr := s.cpu()
	tokens, err := s.driver.do(ctx, step{Op: opRun, Parallel: c.Jobs, Millis: c.Duration.Seconds() * 1e3})
	serverAfter, clientAfter, afterErr := s.cpu()
	return jobMeasurement{
		Figure:    tokens.Median,
		ServerCPU: (serverAfter - server).Seconds() * 1e6 / float64(tokens.Jobs),
		ClientCPU: (clientAfter - client).Seconds() * 1e6 / float64(tokens.Jobs),
	}, errors.Join(err, beforeErr, afterErr)
}
