package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// applicationsConfig is the command line of the benchmark of ordinary applications.
type applicationsConfig struct {
	resumableConfig

	Python   string        `required:"" placeholder:"FILE" help:"A Python with the packages of requirements.txt, and arq."`
	Only     string        `placeholder:"REGEXP" help:"Only the rows with a matching title."`
	Rounds   int           `default:"5" help:"Rounds; every value is a median over them."`
	Duration time.Duration `default:"1s" help:"Length of a measurement."`
	Holdfast string        `type:"existingfile" placeholder:"FILE" help:"Measure this binary instead of a new build."`
	Baseline string        `type:"existingdir" placeholder:"DIR" help:"Also measure this checkout, which must be built."`
}

// An applicationsRun compares the Python and Node libraries with Celery, arq, BullMQ and DBOS, on nested, typed objects.
type applicationsRun struct {
	c        *applicationsConfig
	launcher *launcher
	rows     []applicationRow
	log      io.Writer
	versions map[string]bool
}

func measureApplications(ctx context.Context, c *applicationsConfig, out, log io.Writer) error {
	only, err := regexp.Compile(c.Only)
	if err != nil {
		return fmt.Errorf("--only: %w", err)
	}
	rows := slices.DeleteFunc(applicationRows(), func(r applicationRow) bool { return !only.MatchString(r.name()) })
	if len(rows) == 0 || c.Rounds < 1 || c.Duration <= 0 {
		return errors.New("--only must match a row, and --rounds and --duration must be positive")
	}
	for i := range rows {
		rows[i].millis = map[kind]series{holdfast: {}, rows[i].peer: {}}
		if c.Baseline != "" {
			rows[i].millis[earlier] = series{}
		}
	}
	to := section{
		"<!-- bench-applications: begin (replaced by make bench-applications; do not edit) -->",
		"<!-- bench-applications: end -->",
	}
	return runResumable(ctx, &c.resumableConfig, to, out, func(l *launcher, dir string, saved *savedRuns) (string, error) {
		l.bin.holdfast = cmp.Or(c.Holdfast, l.bin.holdfast)
		r := &applicationsRun{c, l, rows, log, map[string]bool{}}
		for round := range c.Rounds {
			key := fmt.Sprintln(round, c.Only, c.Duration, c.Baseline)
			measured, err := resume(saved, key, func() ([]applicationFigure, error) {
				return r.runRound(ctx, round, filepath.Join(dir, "applications"))
			})
			if err != nil {
				return "", err
			}
			for _, figure := range measured {
				rows[figure.Row].millis[figure.System][round] = figure.Millis
				r.versions[figure.Versions] = true
			}
		}
		if c.Update == "" {
			return r.report(), nil
		}
		return r.report(), to.update(filepath.Join(c.Root, readmePage), []byte(r.tabulate(extremeRows(rows)).String()))
	})
}

// An applicationFigure is one measurement of a round.
type applicationFigure struct {
	Row      int
	System   kind
	Millis   float64
	Versions string
}

// extremeRows returns the rows in which Holdfast is furthest ahead of its peer, and furthest behind.
func extremeRows(rows []applicationRow) []applicationRow {
	byLead := func(a, b applicationRow) int { return cmp.Compare(a.lead().median, b.lead().median) }
	return []applicationRow{slices.MaxFunc(rows, byLead), slices.MinFunc(rows, byLead)}
}

func (r *applicationsRun) report() string {
	delete(r.versions, "")
	versions := strings.Join(slices.Sorted(maps.Keys(r.versions)), ", ")
	return fmt.Sprintf("%s. Rounds: %d of %v.\n\n%s", versions, r.c.Rounds, r.c.Duration, r.tabulate(r.rows))
}

func (r *applicationsRun) tabulate(rows []applicationRow) *table {
	t := &table{head: []string{"Milliseconds per operation", "Holdfast", "Peer", "Times faster"}}
	if r.c.Baseline != "" {
		t.head = append(t.head, "The baseline's")
	}
	peers := map[kind]string{celery: "Celery", arq: "arq", bullMQ: "BullMQ", dbos: "DBOS"}
	for _, row := range rows {
		peer := row.millis[row.peer]
		cells := []string{
			row.name(), medianOf(row.millis[holdfast]), peers[row.peer] + " " + medianOf(peer),
			ratio(row.lead(), noiseLow, noiseHigh),
		}
		if r.c.Baseline != "" {
			cells = append(cells, ratio(peer.ratioTo(row.millis[earlier]), noiseLow, noiseHigh))
		}
		t.add(cells...)
	}
	return t
}

// runRound starts new servers, which take turns on each row.
func (r *applicationsRun) runRound(ctx context.Context, round int, dir string) (measured []applicationFigure, err error) {
	servers := jobSystems{}
	defer func() {
		for _, s := range servers {
			err = errors.Join(err, s.close())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	for i := range r.rows {
		row := &r.rows[i]
		kinds := slices.Sorted(maps.Keys(row.millis))
		for turn := range kinds {
			k := kinds[(turn+round)%len(kinds)]
			if servers[string(k)] == nil {
				started, err := r.startServer(ctx, k, filepath.Join(dir, string(k)))
				servers[string(k)] = &jobSystem{system: started}
				if err != nil {
					return nil, fmt.Errorf("starting %s: %w", k, err)
				}
			}
			if err := restBy(ctx, servers.cpu); err != nil {
				return nil, err
			}
			figure, err := r.measure(ctx, row, k, servers[string(k)].system)
			if err != nil {
				return nil, fmt.Errorf("%s on %s: %w", row.name(), k, err)
			}
			figure.Row, figure.System = i, k
			measured = append(measured, figure)
			_, _ = fmt.Fprintf(r.log, "round %d, %-45s %-8s %8s ms\n", round+1, row.name(), k, number(figure.Millis))
		}
	}
	return measured, nil
}

func (r *applicationsRun) startServer(ctx context.Context, k kind, dir string) (*system, error) {
	if k == earlier {
		defer func(own string) { r.launcher.bin.holdfast = own }(r.launcher.bin.holdfast)
		r.launcher.bin.holdfast = filepath.Join(r.c.Baseline, "bin", "holdfast")
	} else if k != holdfast {
		return startPeerServer(ctx, k, dir)
	}
	return r.launcher.launch(ctx, holdfast, 1, dir)
}

// measure starts an application for one row, so that no row inherits the connections or the workers of another.
func (r *applicationsRun) measure(
	ctx context.Context, row *applicationRow, k kind, server *system,
) (applicationFigure, error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout+r.c.Duration)
	defer cancel()
	script, libraries := filepath.Join(r.c.Root, "testenv", "clients", "appbench"), filepath.Join(r.c.Root, "clients")
	binary := r.launcher.bin.holdfast
	if k == earlier {
		k, libraries = holdfast, filepath.Join(r.c.Baseline, "clients")
		binary = filepath.Join(r.c.Baseline, "bin", "holdfast")
	}
	command := []string{"env", "PYTHONPATH=" + filepath.Join(libraries, "python", "src"), r.c.Python, script + ".py"}
	if row.language != python {
		command = []string{"env", "LIBRARY=" + filepath.Join(libraries, "js"), "BINARY=" + binary, "node", script + ".mjs"}
	}
	application, err := startDriver(ctx, append(command, string(k), server.urls))
	if err != nil {
		return applicationFigure{}, err
	}
	defer application.stop()
	work := row.step
	work.Millis, work.Parallel, work.Shape = r.c.Duration.Seconds()*1e3, max(work.Parallel, 1), cmp.Or(work.Shape, "model")
	res, err := application.do(ctx, work)
	if err != nil {
		return applicationFigure{}, fmt.Errorf("%w\n%s", err, server.logs())
	}
	return applicationFigure{Millis: res.Median, Versions: res.Versions}, nil
}
