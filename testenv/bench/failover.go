package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

func failoverSection() section {
	return section{
		"<!-- bench-failover: begin (replaced by make bench-failover; do not edit) -->", "<!-- bench-failover: end -->",
	}
}

// An outcome is what the clients of the running nodes saw during one event.
type outcome struct {
	publishers, workers time.Duration // the longest pause of any one
	pushWorkers         time.Duration
	lag                 time.Duration // from the first publisher's resumption to the last worker's
}

// A scenario is one kind of event and how often it happens.
type scenario struct {
	name, title string
	count       uint
	showLag     bool
	run         func(t *trial, ctx context.Context, i int) (outcome, error)
}

// chosen reports whether --events selects the event.
func (c *failoverConfig) chosen(event string) bool {
	return len(c.Events) == 0 || slices.Contains(c.Events, event)
}

// scenarios returns the chosen ones.
func (c *failoverConfig) scenarios() []scenario {
	return slices.DeleteFunc([]scenario{
		{"transfer", "planned transfer", c.Transfers, false, (*trial).transfer},
		{"restart", "node restart", c.Restarts * failoverNodes, false, (*trial).restart},
		{"kill", "leader kill", c.Kills, true, (*trial).kill},
	}, func(s scenario) bool { return s.count == 0 || !c.chosen(s.name) })
}

// failover runs the failover benchmark and writes the report to out, progress to log.
func failover(ctx context.Context, c *failoverConfig, out, log io.Writer) error {
	return runReport(ctx, &c.reportConfig, failoverSection(), out, func(l *launcher, dir string) (string, error) {
		changes, changesErr := failoverTable(ctx, c, l, dir, log)
		stalls, stallsErr := stallTable(ctx, c, l, dir, log)
		return strings.TrimSpace(changes+"\n"+stalls) + "\n", errors.Join(changesErr, stallsErr)
	})
}

func failoverTable(ctx context.Context, c *failoverConfig, l *launcher, dir string, log io.Writer) (string, error) {
	if len(c.scenarios()) == 0 {
		return "", nil
	}
	results := table{head: []string{
		"Event", "System", "Count", "Publisher pause", "Worker pause", "Push worker pause",
		"Workers resume after publishers",
	}}
	var failed error
	for i, k := range c.Systems {
		s, err := l.launch(ctx, k, failoverNodes, filepath.Join(dir, strconv.Itoa(i)))
		if err == nil {
			err = runScenarios(ctx, &trial{kind: k, system: s}, c.scenarios(), &results, log)
			if err != nil {
				err = fmt.Errorf("%s: %w\n%s", k.title(), err, s.logs())
			}
			err = errors.Join(err, s.stop())
		}
		failed = errors.Join(failed, err)
	}
	rank := func(row []string) int {
		return slices.IndexFunc(c.scenarios(), func(s scenario) bool { return s.title == row[0] })
	}
	slices.SortStableFunc(results.rows, func(a, b []string) int { return rank(a) - rank(b) })
	return results.String(), failed
}

// runScenarios adds a row to results for each scenario that it completes.
func runScenarios(ctx context.Context, t *trial, scenarios []scenario, results *table, log io.Writer) error {
	defer t.close()
	if err := t.begin(ctx); err != nil {
		return err
	}
	for _, s := range scenarios {
		var publishers, workers, pushWorkers, lags []float64
		for i := range int(s.count) {
			event, cancel := context.WithTimeout(ctx, eventTimeout)
			o, err := s.run(t, event, i)
			cancel()
			if err != nil {
				return fmt.Errorf("%s %d: %w", s.title, i+1, err)
			}
			_, _ = fmt.Fprintf(log, "%s, %s %d/%d: publishers paused %.2f s, workers %.2f s, push workers %.2f s\n",
				t.kind.title(), s.title, i+1, s.count, o.publishers.Seconds(), o.workers.Seconds(), o.pushWorkers.Seconds())
			publishers, workers = append(publishers, o.publishers.Seconds()), append(workers, o.workers.Seconds())
			pushWorkers, lags = append(pushWorkers, o.pushWorkers.Seconds()), append(lags, o.lag.Seconds())
		}
		lag := none
		if s.showLag {
			lag = longest(lags)
		}
		results.add(s.title, t.kind.title(), strconv.Itoa(len(lags)),
			longest(publishers), longest(workers), longest(pushWorkers), lag)
	}
	return nil
}

// longest formats the maximum and the median of some durations in seconds.
func longest(seconds []float64) string {
	s := spreadOf(seconds)
	return fmt.Sprintf("**%.2f s** (%.2f)", s.max, s.median)
}

func (k kind) title() string {
	if k == holdfast {
		return "Holdfast"
	}
	return "JetStream " + string(k)
}
