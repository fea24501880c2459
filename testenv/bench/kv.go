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
	"strings"
)

func kvSection() section {
	return section{"<!-- bench-kv: begin (replaced by make bench-kv; do not edit) -->", "<!-- bench-kv: end -->"}
}

// A kvWork is one row of the Key-Value report. It has either a rate or a listing.
type kvWork struct {
	title, aim string
	rate       func(*kvSystem, context.Context) (throughput, error)
	listing    func(*kvSystem, context.Context) error
}

func kvWorks() []kvWork {
	get := func(title string, callers int, via route) kvWork {
		return kvWork{title: title, aim: "≥ 0.7", rate: func(s *kvSystem, ctx context.Context) (throughput, error) {
			return s.repeat(ctx, callers, via, s.get)
		}}
	}
	put := func(s *kvSystem, ctx context.Context) (throughput, error) { return s.repeat(ctx, 64, viaAll, s.put) }
	return []kvWork{
		{title: "put, 64 callers on all nodes", aim: "≥ 1", rate: put},
		get("get, 64 callers on all nodes", 64, viaAll),
		get("get, 64 callers on the leader", 64, viaLeader),
		get("get, 64 callers on a follower", 64, viaFollower),
		get("get, 1 caller on a follower", 1, viaFollower),
		{title: "push delivery, explicit acks", aim: "≥ 1", rate: (*kvSystem).pushAcked},
		{title: "push delivery, flow control", aim: "≥ 1", rate: (*kvSystem).pushFlowing},
		{title: "list the keys", aim: "≤ 2", listing: (*kvSystem).list},
		{title: "watch, until all values have arrived", aim: "≤ 2", listing: (*kvSystem).watch},
	}
}

// kvFigures holds the results of one workload on one system.
type kvFigures struct{ rate, cpu, took, neighbour, writer series }

// measureKV runs the Key-Value benchmark and writes the report to out, progress to log.
func measureKV(ctx context.Context, c *kvConfig, out, log io.Writer) error {
	only, err := regexp.Compile(c.Only)
	if err != nil {
		return fmt.Errorf("--only: %w", err)
	}
	works := slices.DeleteFunc(kvWorks(), func(w kvWork) bool { return !only.MatchString(w.title) })
	expire := c.Expiries > 0 && only.MatchString(expiryTitle)
	switch {
	case len(works) == 0 && !expire:
		return fmt.Errorf("--only: %q matches no row", c.Only)
	case c.Keys < 1 || c.Rounds < 1 || c.Duration <= 0:
		return errors.New("--keys, --rounds and --duration must be positive")
	}
	return runReport(ctx, &c.reportConfig, kvSection(), out, func(l *launcher, dir string) (text string, err error) {
		if len(works) > 0 {
			if text, err = compareKV(ctx, &kvRun{c: c, launcher: l, dir: dir, log: log}, works); err != nil {
				return text, err
			}
		}
		if !expire {
			return text, nil
		}
		expiry, err := measureExpiry(ctx, &kvRun{c: c, launcher: l, dir: dir, log: log})
		return text + expiry, err
	})
}

// A kvRun is what all parts of the benchmark share.
type kvRun struct {
	c        *kvConfig
	launcher *launcher
	dir      string
	log      io.Writer
}

func (r *kvRun) say(format string, args ...any) { _, _ = fmt.Fprintf(r.log, format+"\n", args...) }

// start launches a system and connects to it. The caller calls close.
func (r *kvRun) start(ctx context.Context, k kind) (*kvSystem, error) {
	s := &kvSystem{c: r.c, kind: k, dir: filepath.Join(r.dir, "system-"+string(k))}
	var err error
	if s.system, err = r.launcher.launch(ctx, k, r.c.Nodes, s.dir); err != nil {
		return nil, err
	}
	if err := s.connect(ctx); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *kvSystem) close() error {
	for _, js := range s.nodes {
		js.Conn().Close()
	}
	if s.neighbour != nil {
		s.neighbour.close()
	}
	return errors.Join(s.system.stop(), os.RemoveAll(s.dir))
}

// compareKV runs Holdfast and JetStream side by side. They take turns on each workload, in alternating order.
func compareKV(ctx context.Context, r *kvRun, works []kvWork) (text string, err error) {
	var systems []*kvSystem
	var pids []int
	defer func() {
		for _, s := range systems {
			err = errors.Join(err, s.close())
		}
	}()
	for _, k := range []kind{holdfast, streamAlways} {
		s, err := r.start(ctx, k)
		if err != nil {
			return "", err
		}
		systems, pids = append(systems, s), append(pids, s.system.pids...)
		if err := s.fillBucket(ctx); err != nil {
			return "", fmt.Errorf("filling the bucket of %s: %w\n%s", k.title(), err, s.system.logs())
		}
	}
	results := make([][2]kvFigures, len(works))
	for i := range results {
		for j := range systems {
			results[i][j] = kvFigures{series{}, series{}, series{}, series{}, series{}}
		}
	}
	for round := range r.c.Rounds {
		for i := range works {
			for turn := range systems {
				j := (turn + round + i) % len(systems)
				s := systems[j]
				if err := errors.Join(rest(ctx, pids), r.measure(ctx, s, &works[i], round, &results[i][j])); err != nil {
					return "", fmt.Errorf("%s, %s: %w\n%s", s.kind.title(), works[i].title, err, s.system.logs())
				}
			}
		}
	}
	return kvTables(r.c, works, results), nil
}

// measure runs one workload once and records the result.
func (r *kvRun) measure(ctx context.Context, s *kvSystem, w *kvWork, round int, into *kvFigures) error {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	if w.rate != nil {
		t, err := w.rate(s, ctx)
		into.rate[round], into.cpu[round] = t.rate, t.cpu
		r.say("round %d, %-16s %s: %s/s, %s CPU s/1M", round+1, s.kind.title(), w.title, number(t.rate), number(t.cpu))
		return err
	}
	d, writer := s.whileWriting(ctx, s.putAny, func(ctx context.Context) error { return w.listing(s, ctx) })
	into.took[round] = d.took.Seconds()
	into.neighbour[round], into.writer[round] = d.waited.Seconds()*1e3, writer.Seconds()*1e3
	r.say("round %d, %-16s %s: %s ms, writer %s ms", round+1, s.kind.title(), w.title, &d, millis(writer))
	return errors.Join(d.err, d.neighbourErr)
}

// kvTables formats the results; index 0 of each is Holdfast's.
func kvTables(c *kvConfig, works []kvWork, results [][2]kvFigures) string {
	rates := table{head: []string{
		"Operations/s", "Holdfast", "JetStream always", "Ratio", "Aim", "CPU s per million: Holdfast", "JetStream",
	}}
	listings := table{head: []string{
		"Seconds", "Holdfast", "JetStream always", "Ratio", "Aim",
		"Neighbour's longest wait, ms: Holdfast / JetStream", "Writer's",
	}}
	waits := func(a, b series) string { return number(a.spread().max) + " / " + number(b.spread().max) }
	for i, w := range works {
		ours, theirs := &results[i][0], &results[i][1]
		if w.rate != nil {
			rates.add(w.title, value(ours.rate.spread()), value(theirs.rate.spread()),
				ratio(ours.rate.ratioTo(theirs.rate), noiseLow, noiseHigh), w.aim,
				number(ours.cpu.spread().median), number(theirs.cpu.spread().median))
			continue
		}
		listings.add(w.title, value(ours.took.spread()), value(theirs.took.spread()),
			ratio(ours.took.ratioTo(theirs.took), noiseLow, noiseHigh), w.aim,
			waits(ours.neighbour, theirs.neighbour), waits(ours.writer, theirs.writer))
	}
	var text strings.Builder
	fmt.Fprintf(&text, "Nodes: %d, keys: %s, history: %d, rounds: %d.\n\n", c.Nodes, count(c.Keys), c.History, c.Rounds)
	for _, t := range []*table{&rates, &listings} {
		if len(t.rows) > 0 {
			text.WriteString(t.String() + "\n")
		}
	}
	return text.String()
}

// count formats a whole number.
func count(n int) string {
	whole, _, _ := strings.Cut(number(float64(n)), ".")
	return whole
}
