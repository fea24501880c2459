package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/loopdisk"
	"github.com/holdfast-mq/holdfast/testenv/internal/routine"
)

// shownViolations is how many timelines of each kind of violation the log shows.
const shownViolations = 3

func routineSection() section {
	return section{"<!-- routine: begin (replaced by make routine; do not edit) -->", "<!-- routine: end -->"}
}

// Validate checks what the flags alone cannot. kong calls it.
func (c *routineConfig) Validate() error {
	switch {
	case c.Workers == 0:
		return errors.New("--workers is 0: want at least 1")
	case len(c.Kinds) == 0:
		return errors.New("--kinds is empty: want consume, package, command or library")
	case c.AckWait < time.Second:
		return fmt.Errorf("--ack-wait is %v: want at least 1s", c.AckWait)
	}
	return nil
}

// A routineRun is the outcome on one system. history and result are nil if the run did not reach its end.
type routineRun struct {
	kind    kind
	workers []string // their kinds
	history *routine.History
	result  *routine.Result
	err     error
}

// libraryKind is the kind of worker that uses clients/go. It runs apart, because JetStream cannot serve it.
const libraryKind = "library"

// runs returns the systems to start, with their workers.
func (c *routineConfig) runs() (runs []*routineRun) {
	others := slices.DeleteFunc(slices.Clone(c.Kinds), func(k string) bool { return k == libraryKind })
	if len(others) > 0 {
		runs = append(runs, &routineRun{kind: holdfast, workers: others})
	}
	if len(others) < len(c.Kinds) {
		runs = append(runs, &routineRun{kind: holdfast, workers: []string{libraryKind}})
	}
	if len(others) > 0 && c.JetStream {
		runs = append(runs, &routineRun{kind: streamAlways, workers: others})
	}
	return runs
}

func (r *routineRun) uses(workers string) bool { return slices.Contains(r.workers, workers) }

// runsOnce reports whether a second start of a job is a violation. A loop on Consume cannot avoid it.
func (r *routineRun) runsOnce() bool { return !r.uses("consume") }

// name is that of the run's directories.
func (r *routineRun) name() string {
	if r.uses(libraryKind) {
		return libraryKind
	}
	return string(r.kind)
}

func (r *routineRun) title() string {
	if r.uses(libraryKind) {
		return "Holdfast, Go library"
	}
	return r.kind.title()
}

// checkRoutine runs jobs through routine events on Holdfast and JetStream at once. It writes the report to out, and
// progress and violations to log. Only Holdfast can fail it.
func checkRoutine(ctx context.Context, c *routineConfig, out, log io.Writer) error {
	return runReport(ctx, &c.reportConfig, routineSection(), out, func(l *launcher, dir string) (string, error) {
		var notes string
		if c.Holdfast != "" {
			l.bin.holdfast, notes = c.Holdfast, "\nThe Holdfast binary was "+c.Holdfast+", not a build of that commit.\n"
		}
		if c.Stalls > 0 {
			if reason := loopdisk.Check(ctx, dir); reason != nil {
				return "", fmt.Errorf("cannot stall disks: %w; run as root, or leave the stalls out with --stalls=0", reason)
			}
		}
		runner, runs := &routineRunner{routineConfig: c, launcher: l, log: log}, c.runs()
		if slices.Contains(c.Kinds, libraryKind) {
			var err error
			runner.library, err = buildModule(ctx, c.Root, "../clients/programs/load", dir)
			if err != nil {
				return "", err
			}
		}
		runner.runAll(ctx, dir, runs)
		if last := runs[len(runs)-1]; last.kind != holdfast && last.err != nil {
			_, _ = fmt.Fprintf(log, "%s: %v\n", last.title(), last.err)
			notes += "\nThe run on JetStream failed; the log has the cause.\n"
		}
		return routineTable(c, runs) + notes, c.verify(runs, log)
	})
}

// drainsPerStranding limits the deliveries that deploys may strand. When nats.go drains a loop on Consume, it can drop a
// delivery that is in transit. The other kinds of workers return it, and so may strand none.
const drainsPerStranding = 250

// verify checks Holdfast's runs.
func (c *routineConfig) verify(runs []*routineRun, log io.Writer) (failed error) {
	for _, r := range runs {
		if r.kind != holdfast {
			continue
		}
		allowed := 0
		if r.uses("consume") {
			allowed = int(c.Deploys*c.Workers+drainsPerStranding-1) / drainsPerStranding
		}
		if err := r.verify(allowed, log); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", r.title(), err))
		}
	}
	return failed
}

// A routineRunner holds what the runs on all systems share.
type routineRunner struct {
	*routineConfig
	launcher *launcher
	library  string // the program of the library's workers
	log      io.Writer
}

// runAll fills in the runs. It starts the systems in turn, because a process that is being forked holds a copy of any socket
// with which another start tries a port.
func (c *routineRunner) runAll(ctx context.Context, dir string, runs []*routineRun) {
	systems := make([]*system, len(runs))
	for i, r := range runs {
		if dir := filepath.Join(dir, r.name()); c.Stalls > 0 {
			systems[i], r.err = c.launcher.launchOnDisks(ctx, r.kind, dir)
		} else {
			systems[i], r.err = c.launcher.launch(ctx, r.kind, clusterNodes, dir)
		}
		if runs[0].err != nil {
			return
		}
	}
	var wg sync.WaitGroup
	for i, r := range runs {
		if r.err != nil {
			continue
		}
		wg.Go(func() {
			r.history, r.err = c.run(ctx, r, systems[i])
			if r.history != nil {
				r.result = routine.Check(r.history)
			}
			name := r.name()
			r.err = errors.Join(r.err, systems[i].stop(),
				r.keep(filepath.Join(dir, name), filepath.Join(c.Root, "bin", "routine", name)))
		})
	}
	wg.Wait()
}

// verify prints violations with their timelines, and returns an error if there are any.
func (r *routineRun) verify(strandedByDeploys int, log io.Writer) error {
	if r.result == nil {
		return r.err
	}
	counts := map[routine.Kind]int{}
	for _, f := range r.result.Violations(strandedByDeploys) {
		counts[f.Kind]++
		if counts[f.Kind] <= shownViolations {
			_, _ = io.WriteString(log, r.describe(f))
		}
	}
	if len(counts) == 0 {
		return r.err
	}
	return errors.Join(r.err, fmt.Errorf("violations %v, where deploys may strand %d; see bin/routine for findings and logs",
		counts, strandedByDeploys))
}

func (r *routineRun) describe(f routine.Finding) string {
	if f.Job == 0 {
		return fmt.Sprintf("%s: %s\n", f.Kind, f.Text)
	}
	return fmt.Sprintf("%s: job %d: %s\n%s", f.Kind, f.Job, f.Text, r.history.Timeline(f.Job))
}

// keep saves the nodes' logs from dir, and every finding with its timeline.
func (r *routineRun) keep(dir, to string) error {
	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	errs := []error{err, os.RemoveAll(to), os.MkdirAll(to, 0o750)}
	for _, name := range logs {
		text, err := os.ReadFile(name)
		errs = append(errs, err, os.WriteFile(filepath.Join(to, filepath.Base(name)), text, 0o600))
	}
	if r.result != nil {
		var b strings.Builder
		fmt.Fprintf(&b, "Times are seconds from %s.\n", r.history.Began.UTC().Format(time.RFC3339Nano))
		for _, f := range r.result.Findings {
			b.WriteString("\n" + r.describe(f))
		}
		errs = append(errs, os.WriteFile(filepath.Join(to, "findings.txt"), []byte(b.String()), 0o600))
	}
	return errors.Join(errs...)
}

func routineTable(c *routineConfig, runs []*routineRun) string {
	runs = slices.DeleteFunc(slices.Clone(runs), func(r *routineRun) bool { return r.result == nil })
	t := table{head: []string{"Figure"}}
	for _, r := range runs {
		t.head = append(t.head, r.title())
	}
	row := func(title string, cell func(*routineRun) string) {
		cells := []string{title}
		for _, r := range runs {
			cells = append(cells, cell(r))
		}
		t.add(cells...)
	}
	count := func(title string, k routine.Kind, cause routine.EventKind) {
		row(title, func(r *routineRun) string {
			if (k == routine.PulledAgain || k == routine.Prefetched) && !r.uses("consume") {
				return none // other workers do not show when a job arrives
			}
			return strconv.Itoa(r.result.Count(k, cause))
		})
	}
	row("Jobs", func(r *routineRun) string { return strconv.Itoa(len(r.history.Jobs)) })
	count("Lost", routine.Lost, "")
	row("Left in the queue", func(r *routineRun) string { return strconv.FormatUint(r.history.Remaining, 10) })
	if slices.Contains(c.Kinds, "consume") {
		count("Started while another worker was reporting", routine.Overlapping, "")
		count("Other repeats", routine.Repeated, "")
		count("Prefetched by a busy worker after a reconnect", routine.PulledAgain, "")
		count("Prefetched by a busy worker otherwise", routine.Prefetched, "")
	} else {
		row("Started again", func(r *routineRun) string {
			return strconv.Itoa(r.result.Count(routine.Overlapping, "") + r.result.Count(routine.Repeated, ""))
		})
	}
	for _, cause := range []routine.EventKind{routine.Deploy, routine.Restart, routine.Stall, routine.Kill} {
		count(fmt.Sprintf("Stranded by %ss", cause), routine.Stranded, cause)
	}
	count("Stranded by a kill beyond one `ack_wait`", routine.Overdue, "")
	row("Longest stranding after a kill", func(r *routineRun) string {
		return fmt.Sprintf("%.1f s", r.result.LongestAfterKill.Seconds())
	})
	return fmt.Sprintf(
		"Workers: %d (%s), `ack_wait`: %v, deploys: %d, kills: %d, rolling restarts: %d, disk stalls: %d.\n\n%s",
		c.Workers, strings.Join(c.Kinds, ", "), c.AckWait, c.Deploys, c.Kills, c.Restarts, c.Stalls, t.String())
}
