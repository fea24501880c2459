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
	reportConfig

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
	return runReport(ctx, &c.reportConfig, to, out, func(l *launcher, dir string) (string, error) {
		l.bin.holdfast = cmp.Or(c.Holdfast, l.bin.holdfast)
		r := &applicationsRun{c, l, rows, log, map[string]bool{}}
		for round := range c.Rounds {
			if err := r.runRound(ctx, round, filepath.Join(dir, "applications")); err != nil {
				return "", err
			}
		}
		return r.report(), nil
	})
}

func (r *applicationsRun) report() string {
	t := &table{head: []string{"Milliseconds per operation", "Holdfast", "Peer", "Times faster"}}
	if r.c.Baseline != "" {
		t.head = append(t.head, "The baseline's")
	}
	peers := map[kind]string{celery: "Celery", arq: "arq", bullMQ: "BullMQ", dbos: "DBOS"}
	for _, row := range r.rows {
		peer := row.millis[row.peer]
		cells := []string{
			row.name(), medianOf(row.millis[holdfast]), peers[row.peer] + " " + medianOf(peer),
			ratio(peer.ratioTo(row.millis[holdfast]), noiseLow, noiseHigh),
		}
		if r.c.Baseline != "" {
			cells = append(cells, ratio(peer.ratioTo(row.millis[earlier]), noiseLow, noiseHigh))
		}
		t.add(cells...)
	}
	delete(r.versions, "")
	versions := strings.Join(slices.Sorted(maps.Keys(r.versions)), ", ")
	return fmt.Sprintf("%s. Rounds: %d of %v.\n\n%s", versions, r.c.Rounds, r.c.Duration, t)
}

// runRound starts new servers, which take turns on each row.
func (r *applicationsRun) runRound(ctx context.Context, round int, dir string) (err error) {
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
					return fmt.Errorf("starting %s: %w", k, err)
				}
			}
			if err := restBy(ctx, servers.cpu); err != nil {
				return err
			}
			millis, err := r.measure(ctx, row, k, servers[string(k)].system)
			if err != nil {
				return fmt.Errorf("%s on %s: %w", row.name(), k, err)
			}
			row.millis[k][round] = millis
			_, _ = fmt.Fprintf(r.log, "round %d, %-45s %-8s %8s ms\n", round+1, row.name(), k, number(millis))
		}
	}
	return nil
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
func (r *applicationsRun) measure(ctx context.Context, row *applicationRow, k kind, server *system) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout+r.c.Duration)
	defer cancel()
	script, libraries := filepath.Join(r.c.Root, "testenv", "clients", "appbench"), filepath.Join(r.c.Root, "clients")
	if k == earlier {
		k, libraries = holdfast, filepath.Join(r.c.Baseline, "clients")
	}
	command := []string{"env", "PYTHONPATH=" + filepath.Join(libraries, "python", "src"), r.c.Python, script + ".py"}
	if row.language == nodeJS {
		command = []string{"env", "HOLDFAST_LIBRARY=" + filepath.Join(libraries, "js"), "node", script + ".mjs"}
	}
	application, err := startDriver(ctx, append(command, string(k), server.urls))
	if err != nil {
		return 0, err
	}
	defer application.stop()
	work := row.step
	work.Millis, work.Parallel, work.Shape = r.c.Duration.Seconds()*1e3, max(work.Parallel, 1), cmp.Or(work.Shape, "model")
	res, err := application.do(ctx, work)
	if err != nil {
		return 0, fmt.Errorf("%w\n%s", err, server.logs())
	}
	r.versions[res.Versions] = true
	return res.Median, nil
}
