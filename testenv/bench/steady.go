package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	steadyPayload = 1000
	// fillCallers enqueue the jobs that fill Holdfast's history.
	fillCallers = 500
)

// steadyConfig is the command line of the benchmark of a steady load.
type steadyConfig struct {
	resumableConfig

	Systems  []kind        `default:"holdfast" enum:"holdfast,baseline,river,asynq,bullmq" help:"Any of ${enum}."`
	Nodes    int           `default:"3" help:"Nodes of Holdfast. The peers have one server."`
	Rate     int           `default:"2000" help:"Jobs per second."`
	History  int           `default:"1000000" help:"Records that Holdfast's history keeps. It is filled first."`
	SlowDisk bool          `help:"Add 2 ms to every fsync of Holdfast."`
	Rounds   int           `default:"5" help:"Rounds; every value is a median over them."`
	Duration time.Duration `default:"5m" help:"Length of a measurement."`
	Holdfast string        `type:"existingfile" placeholder:"FILE" help:"Measure this binary instead of a new build."`
	Baseline string        `type:"existingfile" placeholder:"FILE" help:"The binary of the system baseline."`
	Table    string        `default:"three" help:"The name in the markers that --update looks for."`
	Profiles string        `type:"existingdir" placeholder:"DIR" help:"Write profiles of Holdfast's leader there."`
	Timeline bool          `help:"Log the median and the longest delay of each second."`
}

func (c *steadyConfig) jobs() int { return int(float64(c.Rate) * c.Duration.Seconds()) }

func isPeer(k kind) bool { return k != holdfast && k != baseline }

func (c *steadyConfig) validate() error {
	switch {
	case c.Nodes != 1 && c.Nodes != jobNodes:
		return errors.New("--nodes must be 1 or 3")
	case c.Rounds < 1 || c.History < 1 || c.Rate < 1 || c.jobs() < steadyParts:
		return errors.New("--rounds and --history must be positive, and --rate and --duration must make five jobs or more")
	case slices.Contains(c.Systems, baseline) != (c.Baseline != ""):
		return errors.New("give --baseline together with --systems=holdfast,baseline")
	case c.SlowDisk && slices.ContainsFunc(c.Systems, isPeer):
		return errors.New("--slow-disk applies only to Holdfast: leave the peers out of --systems")
	}
	return nil
}

// A steadyRun measures systems one after another, each on new servers.
type steadyRun struct {
	*steadyConfig

	bin     binaries
	drivers map[string][]string
	dir     string
	log     io.Writer
}

func measureSteady(ctx context.Context, c *steadyConfig, out, log io.Writer) error {
	if err := c.validate(); err != nil {
		return err
	}
	var needed []contender
	for _, k := range c.Systems {
		needed = append(needed, contender{name: string(k), kind: k})
	}
	drivers, err := buildDrivers(ctx, c.Root, needed)
	if err != nil {
		return err
	}
	measure := func(l *launcher, dir string, saved *savedRuns) (string, error) {
		r := &steadyRun{steadyConfig: c, bin: l.bin, drivers: drivers, dir: dir, log: log}
		results, err := r.runRounds(ctx, saved)
		return c.report(results), err
	}
	return runResumable(ctx, &c.resumableConfig, steadySection(c.Table), out, measure)
}

func (r *steadyRun) runRounds(ctx context.Context, saved *savedRuns) (map[kind][]steadyResult, error) {
	results := map[kind][]steadyResult{}
	for round := range r.Rounds {
		for turn := range r.Systems {
			k := r.Systems[(turn+round)%len(r.Systems)]
			key := fmt.Sprintln("steady", k, round, r.describeLoad(), r.Holdfast, r.Baseline)
			result, err := resume(saved, key, func() (steadyResult, error) { return r.measureSystem(ctx, k) })
			if err != nil {
				return results, fmt.Errorf("%s: %w", k, err)
			}
			results[k] = append(results[k], result)
			_, _ = fmt.Fprintf(r.log, "round %d, %-8s %+.4v\n", round+1, k, result)
		}
	}
	return results, nil
}

func (r *steadyRun) measureSystem(ctx context.Context, k kind) (result steadyResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout+r.Duration+time.Duration(r.History/slowestJobRate)*time.Second)
	defer cancel()
	s, dir := &jobSystem{}, filepath.Join(r.dir, "steady", string(k))
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(dir)) }()
	s.system, err = r.startServers(ctx, k, dir)
	if err != nil {
		return result, err
	}
	if err := s.attach(ctx, slices.Concat(r.drivers[string(k)], []string{s.urls})); err != nil {
		return result, err
	}
	t := &jobTrial{system: s, all: jobSystems{string(k): s}}
	if err := r.warmUp(ctx, t); err != nil {
		return result, fmt.Errorf("warming up: %w\n%s", err, s.logs())
	}
	if r.Profiles != "" && s.queue != nil {
		t.profiles = filepath.Join(r.Profiles, "steady-"+string(k))
	}
	profiled := s.queue.profile(ctx, t.profiles, min(r.Duration, 30*time.Second))
	result, err = r.measureLoad(ctx, s)
	if err := errors.Join(err, profiled()); err != nil {
		return result, fmt.Errorf("%w\n%s", err, s.logs())
	}
	return result, t.expect(ctx, 0)
}

func (r *steadyRun) startServers(ctx context.Context, k kind, dir string) (*system, error) {
	if isPeer(k) {
		return startPeerServer(ctx, k, dir)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	cfg := process.Config{Bin: cmp.Or(r.Holdfast, r.bin.holdfast), Dir: dir, Nodes: r.Nodes}
	if k == baseline {
		cfg.Bin = r.Baseline
	}
	var disk condition
	if r.SlowDisk {
		disk.sync = slowSync
	}
	return (&clusterRun{bin: r.bin}).startHoldfast(ctx, &disk, cfg)
}

// warmUp opens the queue and runs some jobs. On Holdfast they fill the history, so that each later job expires a record.
func (r *steadyRun) warmUp(ctx context.Context, t *jobTrial) error {
	fill := step{
		Op: opFlow, Jobs: warmUpJobs, Millis: time.Hour.Seconds() * 1e3, Payload: steadyPayload, Random: true,
		Callers: enqueueCallers, Parallel: jobHandlers, Workers: 1,
	}
	if err := t.prepare(ctx, fill); err != nil {
		return err
	}
	if q := t.system.queue; q != nil {
		if err := q.limitHistory(ctx, r.History); err != nil {
			return err
		}
		fill.Jobs = r.History
		fill.Callers = fillCallers
		fill.Parallel = 2 * fillCallers
	}
	if _, err := t.system.do(ctx, fill); err != nil {
		return err
	}
	return errors.Join(t.expect(ctx, 0), restBy(ctx, t.all.cpu))
}

func (q *queue) limitHistory(ctx context.Context, records int) error {
	history, err := q.publisher.Stream(ctx, jobHistoryStream)
	if err != nil {
		return err
	}
	cfg := history.CachedInfo().Config
	cfg.MaxMsgs = int64(records)
	_, err = q.publisher.UpdateStream(ctx, cfg)
	return err
}

func (r *steadyRun) measureLoad(ctx context.Context, s *jobSystem) (result steadyResult, err error) {
	syscall.Sync() // earlier writes must not count
	_, _ = fmt.Fprintf(r.log, "the load starts in a second, on the processes %v\n", s.pids)
	written, writtenErr := deviceBytesWritten(r.dir)
	server, client, cpuErr := s.cpu()
	if err := errors.Join(writtenErr, cpuErr); err != nil {
		return result, err
	}
	reply, err := s.do(ctx, step{
		Op: opSteady, Jobs: r.jobs(), Millis: 1e3 / float64(r.Rate), Payload: steadyPayload,
		Parallel: jobHandlers, Workers: 1,
	})
	serverAfter, clientAfter, cpuErr := s.cpu()
	syscall.Sync()
	writtenAfter, writtenErr := deviceBytesWritten(r.dir)
	if err := errors.Join(err, writtenErr, cpuErr); err != nil {
		return result, err
	}
	if len(reply.Delays) != r.jobs() {
		return result, fmt.Errorf("%d of %d jobs ran", len(reply.Delays), r.jobs())
	}
	if r.Timeline {
		logTimeline(r.log, reply.Delays, r.Rate)
	}
	jobs := float64(r.jobs())
	result = summarizeDelays(reply.Delays)
	result.Kilobytes = float64(writtenAfter-written) / 1e3 / jobs
	result.ServerCPU = (serverAfter - server).Seconds() * 1e6 / jobs
	result.ClientCPU = (clientAfter - client).Seconds() * 1e6 / jobs
	if s.queue == nil {
		return result, nil
	}
	peak, err := largestRSS(s.pids, peakRSS)
	result.PeakMiB = peak * megabyte / (1 << 20)
	return result, err
}
