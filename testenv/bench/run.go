package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// measureTimeout bounds a measurement beyond what it should take: jsbench gives up earlier by itself.
	measureTimeout = 3 * time.Minute
	// killAfter is how long jsbench has to delete its stream when it is told to stop.
	killAfter = 10 * time.Second
	// restWindow is how long servers are watched to see whether they rest, maxRest how long that is awaited.
	restWindow = 100 * time.Millisecond
	maxRest    = time.Second
	// restShare is how much of one processor resting servers may use: idle clusters send heartbeats.
	restShare = 0.2
	// warmUpShare is the length of a warm-up as a share of a measurement.
	warmUpShare = 0.4
	// maxWarmUp bounds a warm-up at any scale.
	maxWarmUp = time.Second
	// slowestRate, in messages a second, gives a work with a number of messages its time limit.
	slowestRate = 500
)

// A result is what jsbench prints for a run.
type result struct {
	Msgs      int     `json:"msgs"`
	Rate      float64 `json:"msgs_per_s"`
	P50       float64 `json:"p50_us"`
	P99       float64 `json:"p99_us"`
	Errors    int64   `json:"errors"`
	Lost      int     `json:"lost"`
	Repeats   int64   `json:"redelivered"`
	ServerCPU float64 `json:"server_cpu_s_per_1m"`
	ClientCPU float64 `json:"client_cpu_s_per_1m"`
}

// A measurement is one result and where it belongs.
type measurement struct {
	Round   int     `json:"round"`
	Nodes   int     `json:"nodes"`
	System  kind    `json:"system"`
	Work    string  `json:"work"`
	Result  result  `json:"result"`
	Others  float64 `json:"others"`      // share of the machine that others used meanwhile
	PeakRSS float64 `json:"peak_rss_mb"` // of the largest node, since it started
	Err     string  `json:"error,omitempty"`
}

// A loader runs a load generator once.
type loader func(ctx context.Context, args ...string) (result, error)

// A runner makes the rounds.
type runner struct {
	c   *Config
	dir string
	log io.Writer // progress

	launch, launchSecure func(ctx context.Context, k kind, nodes int, dir string) (*system, error)
	load                 loader

	saved    savedRuns
	launched int
	paces    map[place]pace
	done     []measurement
}

// A place is one system in one size.
type place struct {
	nodes int
	kind  kind
}

// run makes all rounds. An error means that it could not go on; done holds what there is.
func (r *runner) run(ctx context.Context) error {
	r.paces = make(map[place]pace)
	for round := 1; round <= r.c.Rounds; round++ {
		key := fmt.Sprintln(round, r.c.Scale, r.c.Duration, r.c.Nodes, r.c.Work, r.c.Systems, r.c.HoldfastArgs)
		before := len(r.done)
		measured, err := resume(&r.saved, key, func() ([]measurement, error) {
			err := r.runRound(ctx, round)
			return r.done[before:], err
		})
		if err != nil {
			return err
		}
		r.done = append(r.done[:before], measured...)
	}
	return nil
}

func (r *runner) runRound(ctx context.Context, round int) error {
	for _, nodes := range r.c.Nodes {
		for _, secure := range []bool{false, true} {
			f := &fleet{r: r, round: round, nodes: nodes, secure: secure, running: make(map[kind]*system)}
			if err := errors.Join(f.measure(ctx), f.stop()); err != nil {
				return err
			}
		}
	}
	return nil
}

// A fleet is the systems of one size in one round, with or without encryption.
type fleet struct {
	r       *runner
	round   int
	nodes   int
	secure  bool
	running map[kind]*system
}

// measure starts the systems and measures every work on each.
func (f *fleet) measure(ctx context.Context) error {
	ws := slices.DeleteFunc(f.r.c.works(), func(w work) bool { return w.secure != f.secure })
	for _, k := range f.r.c.kindsFor(ws, f.nodes) {
		if err := f.start(ctx, k); err != nil {
			return err
		}
	}
	for i, w := range ws {
		order := f.r.c.kindsFor(ws[i:i+1], f.nodes)
		for j := range order {
			k := order[(j+i+f.round)%len(order)]
			m := f.one(ctx, k, w)
			if err := ctx.Err(); err != nil {
				return err
			}
			f.r.note(m, w.title)
			if m.Err == "" {
				continue
			}
			// Whatever is wrong should not spoil what comes next.
			if err := errors.Join(f.running[k].stop(), f.start(ctx, k)); err != nil {
				return err
			}
		}
	}
	return nil
}

// start starts one system afresh, and warms it up.
func (f *fleet) start(ctx context.Context, k kind) error {
	f.r.launched++
	dir := filepath.Join(f.r.dir, fmt.Sprintf("%03d-%s-%d", f.r.launched, k, f.nodes))
	began := time.Now()
	launch := f.r.launch
	if f.secure {
		launch = f.r.launchSecure
	}
	s, err := launch(ctx, k, f.nodes, dir)
	if err != nil {
		return err
	}
	f.running[k] = s
	f.r.say("started %s with %d node(s) in %.1f s\n", k, f.nodes, time.Since(began).Seconds())
	warmUp := works()[0]
	target := min(time.Duration(float64(f.r.c.target())*warmUpShare), maxWarmUp)
	res, err := f.r.load(ctx, f.args(s, &warmUp, target, pace{})...)
	if err != nil {
		return fmt.Errorf("warming up %s with %d nodes: %w\n%s", k, f.nodes, err, s.logs())
	}
	where := place{f.nodes, k}
	p := f.r.paces[where]
	p.publish = res.Rate
	f.r.paces[where] = p
	return nil
}

// args are those of jsbench.
func (f *fleet) args(s *system, w *work, target time.Duration, p pace) []string {
	var pids []string
	for _, pid := range s.pids {
		pids = append(pids, strconv.Itoa(pid))
	}
	return append(w.args(target, p), "--json", "--url", s.urls, "--replicas", strconv.Itoa(f.nodes),
		"--pids", strings.Join(pids, ","))
}

// one measures one work on one system.
func (f *fleet) one(ctx context.Context, k kind, w work) measurement {
	m := measurement{Round: f.round, Nodes: f.nodes, System: k, Work: w.name}
	fail := func(err error) measurement {
		m.Err = err.Error()
		return m
	}
	var all []int
	for _, s := range f.running {
		all = append(all, s.pids...)
	}
	if err := rest(ctx, all); err != nil {
		return fail(err)
	}
	meter, err := newMeter(all)
	if err != nil {
		return fail(err)
	}
	where, s := place{f.nodes, k}, f.running[k]
	limit := f.r.c.target()*(2+fillTime) + time.Duration(w.msgs/slowestRate)*time.Second + measureTimeout
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	m.Result, err = f.r.load(ctx, f.args(s, &w, f.r.c.target(), f.r.paces[where])...)
	if err != nil {
		return fail(err)
	}
	m.Others, err = meter.others()
	if err != nil {
		return fail(err)
	}
	m.PeakRSS, err = largestRSS(s.pids, peakRSS)
	if err != nil {
		return fail(err)
	}
	if w.mode == modeConsume && w.msgs == 0 {
		p := f.r.paces[where]
		p.consume = m.Result.Rate
		f.r.paces[where] = p
	}
	return m
}

// rest waits until the processes do little, or maxRest.
func rest(ctx context.Context, pids []int) error {
	return restBy(ctx, func() (time.Duration, error) { return serversCPU(pids) })
}

// restBy is rest for any source of CPU time.
func restBy(ctx context.Context, cpu func() (time.Duration, error)) error {
	t := time.NewTicker(restWindow)
	defer t.Stop()
	before, err := cpu()
	for range int(maxRest / restWindow) {
		if err != nil {
			return err
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		var now time.Duration
		now, err = cpu()
		if float64(now-before) <= restShare*float64(restWindow) {
			break
		}
		before = now
	}
	return err
}

// stop ends the systems and removes their files.
func (f *fleet) stop() error {
	var errs []error
	for _, s := range f.running {
		errs = append(errs, s.stop())
	}
	old, err := filepath.Glob(filepath.Join(f.r.dir, "*-*-*"))
	errs = append(errs, err)
	for _, dir := range old {
		errs = append(errs, os.RemoveAll(dir))
	}
	return errors.Join(errs...)
}

// note keeps a measurement and says so.
func (r *runner) note(m measurement, title string) {
	r.done = append(r.done, m)
	r.say("round %d/%d, %d node(s), %-8s  %s: ", m.Round, r.c.Rounds, m.Nodes, m.System, title)
	if m.Err != "" {
		r.say("FAILED: %s\n", m.Err)
		return
	}
	r.say("%s msg/s, %s µs CPU/msg, p50 %s ms, peak RSS %.0f MB (others: %.0f %% of the machine)\n",
		number(m.Result.Rate), number(m.Result.ServerCPU), number(m.Result.P50/1e3), m.PeakRSS, m.Others*100)
}

// say tells of progress; that nobody can hear it is no reason to stop.
func (r *runner) say(format string, args ...any) { _, _ = fmt.Fprintf(r.log, format, args...) }

// jsbench runs one load and reads what it prints.
func jsbench(bin string) func(ctx context.Context, args ...string) (result, error) {
	return func(ctx context.Context, args ...string) (result, error) {
		cmd := exec.CommandContext(ctx, bin, args...)
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
		cmd.WaitDelay = killAfter
		var stdout, stderr bytes.Buffer
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		var res result
		if err := cmd.Run(); err != nil {
			return res, fmt.Errorf("jsbench: %w: %s", err, strings.TrimSpace(stderr.String()))
		}
		if err := json.Unmarshal(stdout.Bytes(), &res); err != nil {
			return res, fmt.Errorf("jsbench printed %q: %w", stdout.Bytes(), err)
		}
		switch {
		case res.Lost > 0 || res.Errors > 0:
			return res, fmt.Errorf("jsbench: %d messages lost, %d requests failed", res.Lost, res.Errors)
		case res.Msgs == 0 || res.Rate <= 0:
			return res, errors.New("jsbench measured nothing")
		}
		return res, nil
	}
}
