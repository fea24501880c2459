package differential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// Suite runs the scripts of several seeds.
type Suite struct {
	// Seeds are reported in order. Each runs on servers of its own, so its result does not depend on the others.
	Seeds []uint64
	// Steps of each. Default DefaultSteps.
	Steps int
	// Dir is for the data of both servers and for the scripts that differ.
	Dir string
	// Out is written for people.
	Out io.Writer
	// ShrinkFor bounds the time to shrink one difference; 0 does not shrink.
	ShrinkFor time.Duration
	// Verbose tells every step.
	Verbose bool
	// Profile is one of Profiles. Default PlainProfile.
	Profile string
	// Jobs is how many seeds run at a time. Default DefaultJobs.
	Jobs int
}

// DefaultSteps is the number of operations of a script, and FullRun the number of seeds from which on every entry
// of the list of explained differences must be seen.
const (
	DefaultSteps = 250
	FullRun      = 20
)

// DefaultJobs is more than most machines have cores, because a script mostly waits.
const DefaultJobs = 8

// meantSeed stands for the script that full runs begin with: what is meant to differ and rare.
const meantSeed = 0

// Run runs them and returns how many ended with a difference that nothing explains, or with an entry of the list
// that a full run did not see.
func (s *Suite) Run(ctx context.Context) (failures int, err error) {
	return s.runJobs(ctx, newJobs(cmp.Or(s.Profile, PlainProfile), s.Seeds, cmp.Or(s.Steps, DefaultSteps)))
}

// The profiles other than the plain one get a share of the seeds, and short scripts unless the run is a full one.
const (
	seedsPerProfileSeed = 10
	shortSteps          = 40
)

// RunProfiles is Run under every profile. It ignores Profile.
func (s *Suite) RunProfiles(ctx context.Context) (failures int, err error) {
	steps := cmp.Or(s.Steps, DefaultSteps)
	jobs := newJobs(PlainProfile, s.Seeds, steps)
	if len(s.Seeds) < FullRun {
		steps = min(steps, shortSteps)
	}
	share := s.Seeds[:min(len(s.Seeds), max(1, len(s.Seeds)/seedsPerProfileSeed))]
	for _, name := range Profiles()[1:] {
		jobs = append(jobs, newJobs(name, share, steps)...)
	}
	return s.runJobs(ctx, jobs)
}

// Replay runs a script from a file and returns how many differences nothing explains.
func (s *Suite) Replay(ctx context.Context, path string) (failures int, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	script, err := ParseScript(b)
	if err != nil {
		return 0, err
	}
	out := &teller{w: s.Out}
	err = withPair(ctx, s.Dir, cmp.Or(s.Profile, PlainProfile), func(p *Pair) error {
		res, err := p.Replay(ctx, script, s.options(out))
		if err != nil {
			return err
		}
		for i := range res.Diffs {
			out.printf("step %d: %s\n", res.Diffs[i].Step, &res.Diffs[i])
		}
		failures = len(res.Diffs)
		out.printf("%d steps, %d differences\n", len(res.Script), failures)
		return nil
	})
	return failures, errors.Join(err, out.err)
}

// withPair runs f on a pair of servers, which it starts and stops.
func withPair(ctx context.Context, dir, profile string, f func(*Pair) error) error {
	p, err := startProfile(ctx, dir, profile)
	if err != nil {
		return err
	}
	err = f(p)
	return errors.Join(err, p.Stop(context.WithoutCancel(ctx)))
}

func (s *Suite) options(out *teller) Options {
	var opts Options
	if s.Verbose {
		begin := time.Now()
		opts.Trace = func(step int, op Op) { out.printf("  %3d %5.1f s %s\n", step, time.Since(begin).Seconds(), op) }
	}
	return opts
}

// seed runs the script of one seed and tells how it went.
func (s *Suite) seed(ctx context.Context, p *Pair, j *job, out *teller) (*Result, error) {
	begin := time.Now()
	script := p.profile.generate(j.seed, j.steps)
	if j.seed == meantSeed {
		script = rare()
	}
	res, err := p.run(ctx, script, s.options(out))
	if err != nil {
		return nil, err
	}
	if len(res.Diffs) > 0 {
		return res, s.report(ctx, p, j, res, out)
	}
	out.printf("%s: %d steps, %.1f s, same\n", j, len(res.Script), time.Since(begin).Seconds())
	return res, nil
}

// unseen tells of entries of the list that are not needed any more, and counts them.
func unseen(seen map[string]int, out *teller) int {
	n := 0
	for _, e := range explanations {
		if seen[e.name] == 0 && !e.optional {
			out.printf("never seen, remove it from explained_table.go: %s\n", e.name)
			n++
		}
	}
	return n
}

// report tells of a difference, shrunk, and keeps the script.
func (s *Suite) report(ctx context.Context, p *Pair, j *job, res *Result, out *teller) error {
	out.printf("%s: DIFFERENT at step %d: %s\n", j, len(res.Script), res.Script[len(res.Script)-1])
	out.diffs(res.Diffs)
	if s.ShrinkFor > 0 {
		res = p.Shrink(ctx, res, s.options(out), s.ShrinkFor)
		out.printf(" shrunk to %d steps:\n", len(res.Script))
		for i, op := range res.Script {
			out.printf("  %3d %s\n", i+1, op)
		}
		out.diffs(res.Diffs)
	}
	lines, err := res.Script.MarshalLines()
	if err != nil {
		return err
	}
	path := j.path(s.Dir) + ".jsonl"
	out.printf(" script: %s (run it with -profile %s -replay)\n", path, p.profile.name)
	return os.WriteFile(path, lines, 0o600)
}

// teller writes for people and keeps the first error of it.
type teller struct {
	w   io.Writer
	err error
}

func (t *teller) printf(format string, args ...any) {
	if t.err == nil {
		_, t.err = fmt.Fprintf(t.w, format, args...)
	}
}

func (t *teller) diffs(diffs []Diff) {
	for i := range diffs {
		t.printf("  %s\n", &diffs[i])
	}
}
