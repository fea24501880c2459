package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
)

// jobsSection is the place of one part's results in a document.
func jobsSection(part string) section {
	name := "<!-- bench-jobs " + part
	return section{name + ": begin (replaced by make bench-jobs; do not edit) -->", name + ": end -->"}
}

// A jobsRun is what all parts of the job queue benchmark share.
type jobsRun struct {
	c        *jobsConfig
	launcher *launcher
	saved    *savedRuns
	dir      string
	log      io.Writer
}

func (r *jobsRun) say(format string, args ...any) { _, _ = fmt.Fprintf(r.log, format+"\n", args...) }

// A jobsPart measures one section of the report.
type jobsPart struct {
	name    string
	measure partMeasure
}

type partMeasure func(*jobsRun, context.Context) (string, error)

func jobsParts(c *jobsConfig) []jobsPart {
	return []jobsPart{
		{"peers", (*jobsRun).peers},
		{"memory", (*jobsRun).memory},
		{"timing", oneTable((*jobsRun).timing, fmt.Sprintf("Backlog: %d jobs, scale: %v.", c.Backlog, c.Scale))},
		{"cliffs", oneTable((*jobsRun).cliffs, "One node.")},
		{"holds", oneTable((*jobsRun).holds, fmt.Sprintf("Three nodes, medians of %d runs.", runsPerRound*c.Rounds))},
		{"tenants", oneTable((*jobsRun).tenants, fmt.Sprintf("One node, medians of %d runs.", runsPerRound*c.Rounds))},
	}
}

// oneTable puts the sizes of the run above a table.
func oneTable(measure func(*jobsRun, context.Context) (*table, error), sizes string) partMeasure {
	return func(r *jobsRun, ctx context.Context) (string, error) {
		results, err := measure(r, ctx)
		if err != nil {
			return "", err
		}
		return sizes + "\n\n" + results.String(), nil
	}
}

// parts checks the configuration and returns the chosen parts.
func (c *jobsConfig) parts() ([]jobsPart, error) {
	if c.Size < 1 || c.Duration <= 0 || c.Backlog < 3 || c.Rounds < 1 || c.Scale <= 0 {
		return nil, errors.New("--size, --duration, --rounds and --scale must be positive, and --backlog at least 3")
	}
	only, err := regexp.Compile(c.Only)
	if err != nil {
		return nil, fmt.Errorf("--only: %w", err)
	}
	parts := slices.DeleteFunc(jobsParts(c), func(p jobsPart) bool { return !only.MatchString(p.name) })
	if len(parts) == 0 {
		return nil, fmt.Errorf("--only: %q matches none of peers, memory, timing, cliffs, holds and tenants", c.Only)
	}
	if c.Update != "" {
		for _, p := range parts {
			err = errors.Join(err, jobsSection(p.name).update(c.Update, nil))
		}
	}
	return parts, err
}

// measureJobs runs the job queue benchmark and writes the report to out, progress to log.
func measureJobs(ctx context.Context, c *jobsConfig, out, log io.Writer) error {
	parts, err := c.parts()
	if err != nil {
		return err
	}
	saved, err := openSavedRuns(c.Resume)
	if err != nil {
		return err
	}
	return withBuild(ctx, &c.reportConfig, saved, func(l *launcher, dir, heading string) error {
		l.bin.holdfast, l.holdfastArgs = cmp.Or(c.Holdfast, l.bin.holdfast), c.HoldfastArgs
		r := &jobsRun{c: c, launcher: l, saved: saved, dir: dir, log: log}
		for _, p := range parts {
			text, err := p.measure(r, ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
			text = heading + "\n" + text
			_, err = fmt.Fprintln(out, text)
			if err == nil && c.Update != "" {
				err = jobsSection(p.name).update(c.Update, []byte(text))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
