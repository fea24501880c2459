package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

func noisySection() section {
	return section{"<!-- bench-noisy: begin (replaced by make bench-noisy; do not edit) -->", "<!-- bench-noisy: end -->"}
}

// measureNoisy runs the noisy-neighbour benchmark and writes the report to out, progress to log.
func measureNoisy(ctx context.Context, c *noisyConfig, out, log io.Writer) error {
	only, err := regexp.Compile(c.Only)
	if err != nil {
		return fmt.Errorf("--only: %w", err)
	}
	ops := slices.DeleteFunc(operations(), func(o operation) bool { return !only.MatchString(o.title) })
	if len(ops) == 0 {
		return fmt.Errorf("--only: %q matches no operation", c.Only)
	}
	if slices.Min(c.Messages) < minBacklog {
		return fmt.Errorf("--messages: a stream needs at least %d", minBacklog)
	}
	measure := func(l *launcher, dir string, saved *savedRuns) (string, error) {
		var text []string
		var failed error
		for _, shape := range c.Shapes {
			b := &backlog{launcher: l, saved: saved, dir: dir, shape: shape, nodes: c.Nodes}
			results, err := noisyTable(ctx, c, ops, b, log)
			text, failed = append(text, "### "+shape.title()+"\n\n"+results.String()), errors.Join(failed, err)
		}
		return strings.Join(text, "\n"), failed
	}
	return runResumable(ctx, &c.resumableConfig, noisySection(), out, measure)
}

// noisyTable measures one shape of stream: a row per operation, a column per size and system.
func noisyTable(ctx context.Context, c *noisyConfig, ops []operation, b *backlog, log io.Writer) (*table, error) {
	results := &table{head: []string{"Operation"}}
	for _, op := range ops {
		results.add(op.title)
	}
	var failed error
	for _, size := range c.Messages {
		for _, k := range c.Systems {
			results.head = append(results.head, fmt.Sprintf("%s, %d", k.title(), size))
			b.kind, b.size = k, size
			key := fmt.Sprintln("noisy", b.shape, size, k, b.nodes, c.Only)
			measured, err := resume(b.saved, key, func() ([]string, error) { return b.measureAll(ctx, ops, log) })
			failed = errors.Join(failed, err)
			for i := range ops {
				cell := none
				if i < len(measured) {
					cell = measured[i]
				}
				results.rows[i] = append(results.rows[i], cell)
			}
		}
	}
	return results, failed
}

// A disturbance is what one operation took, and what the neighbour noticed of it.
type disturbance struct {
	took, waited time.Duration
	turn         time.Duration // an upper bound of the longest engine turn; Holdfast only
	err          error         // of the operation
	neighbourErr error
}

func (d *disturbance) String() string {
	took, waited := millis(d.took), millis(d.waited)
	if d.err != nil {
		took = "failed"
	}
	if d.neighbourErr != nil {
		waited = "error"
	}
	return took + " / **" + waited + "**"
}

func millis(d time.Duration) string { return strconv.FormatInt(max(d.Milliseconds(), 1), 10) }

// measureAll starts a system and returns the operations' cells. Errors of JetStream are results; those of Holdfast fail.
func (b *backlog) measureAll(ctx context.Context, ops []operation, log io.Writer) (all []string, err error) {
	dir := filepath.Join(b.dir, "system")
	b.system, err = b.launcher.launch(ctx, b.kind, b.nodes, dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.system.stop(), os.RemoveAll(dir)) }()
	n, err := startNeighbour(ctx, b.system, b.nodes)
	if err != nil {
		return nil, err
	}
	defer n.close()
	if err := b.connect(); err != nil {
		return nil, err
	}
	defer b.js.Conn().Close()
	var failed error
	for _, op := range ops {
		if b.stream == nil || b.config.Retention != op.retention {
			if err := b.fill(ctx, op.retention); err != nil {
				return all, fmt.Errorf("filling the stream of %s: %w\n%s", b.kind.title(), err, b.system.logs())
			}
		}
		d := n.observe(ctx, op.aftermath(), func(ctx context.Context) error { return op.run(b, ctx) })
		if op.empties {
			b.stream = nil
		}
		all = append(all, d.String())
		line := fmt.Sprintf("%s, %d, %s, %s: %s ms", b.kind.title(), b.size, b.shape, op.title, &d)
		if d.turn > 0 {
			line += fmt.Sprintf(", turns up to %v", d.turn)
		}
		if err := errors.Join(d.err, d.neighbourErr); err != nil {
			line += fmt.Sprintf(": %v", err)
			if b.kind == holdfast {
				failed = errors.Join(failed, errors.New(line))
			}
		}
		_, _ = fmt.Fprintln(log, line)
	}
	return all, errors.Join(failed, ctx.Err())
}
