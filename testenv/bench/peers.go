package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// warmUpJobs is the backlog that each system runs before its first measurement.
	warmUpJobs = 2000
	// lateCompletions is how many jobs may have run, but not yet be stored as finished, when a backlog's time is taken.
	// River delays a batch of fewer completions by up to 250 ms, which would count against a short run.
	lateCompletions = 100
	// slowestJobRate, in jobs per second, extends the timeout of a large measurement.
	slowestJobRate = 2000
)

// A peerRun is the comparison with other job systems.
type peerRun struct {
	*jobsRun
	*peerResults

	drivers map[string][]string // the commands of the load generators, by contender
	flags   map[string][]string // further flags of Holdfast, by contender
}

// peers compares Holdfast with other job systems. Every round has new servers, which take turns on each workload.
func (r *jobsRun) peers(ctx context.Context) (string, error) {
	results, err := r.c.planPeers()
	if err != nil {
		return "", err
	}
	for _, reason := range results.leftOut {
		r.say("left out: %s", reason)
	}
	p := &peerRun{jobsRun: r, peerResults: results}
	p.drivers, err = buildDrivers(ctx, r.c.Root, p.contenders)
	if err != nil {
		return "", err
	}
	if err := p.runRounds(ctx, "peers"); err != nil {
		return "", err
	}
	if r.c.Update != "" {
		return p.illustrate(r.c.Root, r.c.Update)
	}
	return p.report(), nil
}

// A peerRound holds the results of one round.
type peerRound struct {
	Cells    []peerCell
	Versions map[string]string // by contender
}

type peerCell struct {
	jobMeasurement

	Work, Contender string
}

func (p *peerRun) runRounds(ctx context.Context, part string) error {
	var names []string
	for _, c := range p.contenders {
		names = append(names, c.name)
	}
	for round := range p.c.Rounds {
		key := fmt.Sprintln(part, round, names, p.c.Work, p.c.Size, p.c.Duration, p.c.Holdfast, p.c.HoldfastArgs)
		measured, err := resume(p.saved, key, func() (*peerRound, error) {
			results := &peerRound{Versions: map[string]string{}}
			return results, p.withSystems(ctx, func(s jobSystems) error { return p.round(ctx, round, s, results) })
		})
		if err != nil {
			return err
		}
		p.versions = measured.Versions
		for _, m := range measured.Cells {
			at := cell{m.Work, m.Contender}
			p.rounds[at] = append(p.rounds[at], m.jobMeasurement)
		}
	}
	return nil
}

// planPeers returns empty results for the chosen rows, and for the chosen systems that are installed.
func (c *jobsConfig) planPeers() (*peerResults, error) {
	p := &peerResults{
		rounds: map[cell][]jobMeasurement{},
		sizes:  fmt.Sprintf("Rounds: %d, jobs: %d, time limit of enqueues: %v.", c.Rounds, c.Size, c.Duration),
		rows:   slices.DeleteFunc(jobRows(), func(r jobRow) bool { return !chosen(c.Work, r.name) }),
	}
	for _, system := range contenders() {
		needed := slices.ContainsFunc(jobWorks(), func(w jobWork) bool { return p.needs(cell{w.name, system.name}) })
		if !needed || !chosen(c.Systems, string(system.kind)) {
			continue
		}
		switch err := system.installed(); {
		case err == nil:
			p.contenders = append(p.contenders, system)
		case len(c.Systems) > 0 || c.Update != "":
			return nil, err
		default:
			p.leftOut = append(p.leftOut, err.Error())
		}
	}
	switch {
	case len(p.contenders) == 0:
		return nil, errors.New("none of these rows runs on these systems: widen --work or --systems")
	case c.Update != "" && len(c.Work)+len(c.Systems) > 0:
		return nil, errors.New("--update replaces whole tables: leave out --work and --systems")
	}
	return p, nil
}

// chosen reports whether a flag's list selects a name. An empty list selects all.
func chosen(list []string, name string) bool { return len(list) == 0 || slices.Contains(list, name) }

func (p *peerRun) round(ctx context.Context, round int, systems jobSystems, results *peerRound) error {
	for _, c := range p.contenders {
		t := trialOf(&c, &jobWork{op: opRun}, systems)
		if c.name == "broker" { // it only enqueues
			t.work = &jobWork{op: opEnqueue, parallel: 1}
		}
		if _, err := t.run(ctx, t.work.step(c.share(min(warmUpJobs, p.c.Size)), p.c.Duration)); err != nil {
			return fmt.Errorf("warming up %s: %w\n%s", c.title, err, t.system.logs())
		}
		results.Versions[c.name] = t.versions
	}
	for i, w := range jobWorks() {
		order := slices.DeleteFunc(slices.Clone(p.contenders), func(c contender) bool {
			return !p.needs(cell{w.name, c.name})
		})
		for turn := range order {
			c := &order[(turn+round+i)%len(order)]
			t := trialOf(c, &w, systems)
			if p.c.Profiles != "" && c.kind == holdfast {
				t.profiles, t.profileFor = filepath.Join(p.c.Profiles, w.name+"-"+c.name), p.c.Duration
			}
			m, err := t.run(ctx, w.step(c.share(p.c.Size), p.c.Duration))
			if err != nil {
				return fmt.Errorf("%s on %s: %w\n%s", w.name, c.title, err, t.system.logs())
			}
			results.Cells = append(results.Cells, peerCell{m, w.name, c.name})
			p.say("round %d, %-11s %-10s %8s, %s + %s CPU µs per job",
				round+1, w.name, c.name, number(m.Figure), number(m.ServerCPU), number(m.ClientCPU))
		}
	}
	return nil
}

// A jobTrial is one measurement of one workload on one contender.
type jobTrial struct {
	work       *jobWork
	system     *jobSystem
	all        jobSystems
	profiles   string // the start of the profiles' file names, if any are wanted
	profileFor time.Duration
	versions   string // of a peer, once the trial has run
}

// A jobMeasurement is the result of a jobTrial.
type jobMeasurement struct {
	Figure               float64 // jobs per second, or the latency in milliseconds
	ServerCPU, ClientCPU float64 // µs per job
	PeakMiB              float64 // of Holdfast's largest node, since the start of the round
}

func trialOf(c *contender, w *jobWork, all jobSystems) *jobTrial {
	return &jobTrial{work: w, system: all[c.name], all: all}
}

// run measures a step on a new queue, and checks that every job was stored or run.
func (t *jobTrial) run(ctx context.Context, s step) (m jobMeasurement, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout+time.Duration(s.Jobs/slowestJobRate)*time.Second)
	defer cancel()
	if err := t.prepare(ctx, s); err != nil {
		return m, err
	}
	profiled := t.system.queue.profile(ctx, t.profiles, t.profileFor)
	m, jobs, err := t.measure(ctx, s)
	if err := errors.Join(err, profiled()); err != nil {
		return m, err
	}
	left := 0
	if t.work.stores() {
		left = jobs
	}
	if err := t.expect(ctx, left); err != nil {
		return m, err
	}
	if t.system.queue != nil {
		peak, err := largestRSS(t.system.pids, peakRSS)
		if err != nil {
			return m, err
		}
		m.PeakMiB = peak * megabyte / (1 << 20)
	}
	_, err = t.system.do(ctx, step{Op: opClose})
	return m, err
}

// measure takes the time and the CPU time of a step, and returns how many jobs it has stored or run.
func (t *jobTrial) measure(ctx context.Context, s step) (m jobMeasurement, jobs int, err error) {
	server, client, beforeErr := t.system.cpu()
	began := time.Now()
	res, err := t.system.do(ctx, s)
	if err == nil && (s.Op == opRun || s.Op == opFlow) {
		err = t.awaitCompletions(ctx)
	}
	took := time.Since(began)
	serverAfter, clientAfter, afterErr := t.system.cpu()
	switch err := errors.Join(err, beforeErr, afterErr); {
	case err != nil:
		return m, 0, err
	case res.Jobs == 0:
		return m, 0, errors.New("no job was stored or run: raise --duration")
	case !t.work.stores() && s.Op != opFlow && res.Jobs != s.Jobs:
		return m, 0, fmt.Errorf("%d of %d jobs ran", res.Jobs, s.Jobs)
	}
	perJob := func(d time.Duration) float64 { return d.Seconds() * 1e6 / float64(res.Jobs) }
	m = jobMeasurement{
		Figure:    float64(res.Jobs) / took.Seconds(),
		ServerCPU: perJob(serverAfter - server), ClientCPU: perJob(clientAfter - client),
	}
	if s.Op == opLatency {
		m.Figure = res.Median
	}
	return m, res.Jobs, nil
}

// awaitCompletions waits until the server has finished nearly all jobs. It polls often, because it ends a measurement.
func (t *jobTrial) awaitCompletions(ctx context.Context) error {
	for {
		left, err := t.system.do(ctx, step{Op: opCount})
		if err != nil || left.Jobs < lateCompletions {
			return err
		}
		if err := delay(ctx, 5*time.Millisecond); err != nil {
			return fmt.Errorf("%d jobs are left in the queue: %w", left.Jobs, err)
		}
	}
}

// prepare opens the queue, stores the backlog if there is one, and waits until all systems are idle.
func (t *jobTrial) prepare(ctx context.Context, s step) error {
	opened, err := t.system.do(ctx, step{
		Op: opOpen, Mixed: s.Mixed, Steps: s.Steps, Clients: s.Clients, Documents: s.Documents, Payload: s.Payload,
		Workers: s.Workers,
	})
	if err != nil {
		return err
	}
	t.versions = opened.Versions
	if s.Op == opRun {
		s.Op, s.Millis = opBulk, time.Hour.Seconds()*1e3
		if _, err := t.system.do(ctx, s); err != nil {
			return err
		}
		if err := t.expect(ctx, s.Jobs); err != nil {
			return err
		}
	}
	return restBy(ctx, t.all.cpu)
}

// expect returns an error unless the server holds this many unfinished jobs. A peer may still be storing completions.
func (t *jobTrial) expect(ctx context.Context, jobs int) error {
	waiting, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return process.Until(waiting, func() error {
		res, err := t.system.do(ctx, step{Op: opCount})
		if err == nil && res.Jobs != jobs {
			err = fmt.Errorf("the queue holds %d jobs, want %d", res.Jobs, jobs)
		}
		return err
	})
}

// profile starts profiles of the node that the clients are connected to, and returns a function that waits for them.
// prefix starts their file names. If it is empty, there are none.
func (q *queue) profile(ctx context.Context, prefix string, length time.Duration) (wait func() error) {
	var g errgroup.Group
	if prefix == "" {
		return g.Wait
	}
	addr := q.workers.Conn().ConnectedAddr()
	leader := q.system.nodes[slices.IndexFunc(q.system.nodes, func(n *process.Node) bool { return n.Client == addr })]
	seconds := math.Ceil(length.Seconds())
	for name, path := range map[string]string{"cpu": "profile", "allocs": "allocs"} {
		g.Go(func() error {
			url := fmt.Sprintf("http://%s/debug/pprof/%s?seconds=%.0f", leader.Admin, path, seconds)
			body, err := harness.Request(ctx, http.MethodGet, url)
			if err != nil {
				return fmt.Errorf("%s profile: %w", name, err)
			}
			return os.WriteFile(prefix+"."+name+".prof", body, 0o600)
		})
	}
	return g.Wait
}
