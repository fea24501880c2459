package differential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// A job is the script of one seed under one profile.
type job struct {
	profile string
	seed    uint64
	steps   int

	done chan struct{} // closed when the fields below are set
	text strings.Builder
	res  *Result
	err  error
}

// String names the job in reports.
func (j *job) String() string { return fmt.Sprintf("%s seed %d", j.profile, j.seed) }

func (j *job) path(dir string) string {
	return filepath.Join(dir, fmt.Sprintf("%s-seed-%d", j.profile, j.seed))
}

// newJobs returns the jobs of one profile.
func newJobs(profile string, seeds []uint64, steps int) []*job {
	if len(seeds) >= FullRun && profile == PlainProfile {
		seeds = append([]uint64{meantSeed}, seeds...)
	}
	var jobs []*job
	for _, seed := range seeds {
		jobs = append(jobs, &job{profile: profile, seed: seed, steps: steps, done: make(chan struct{})})
	}
	return jobs
}

// runJobs runs several jobs at a time, and reports them in order.
func (s *Suite) runJobs(ctx context.Context, jobs []*job) (failures int, err error) {
	queue := make(chan *job, len(jobs))
	for _, j := range jobs {
		queue <- j
	}
	close(queue)
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for range cmp.Or(max(s.Jobs, 0), DefaultJobs) {
		workers.Go(func() {
			for j := range queue {
				j.err = s.runJob(ctx, j)
				close(j.done)
			}
		})
	}
	out := &teller{w: s.Out}
	for _, j := range jobs {
		<-j.done
		out.printf("%s", &j.text)
		if j.err != nil {
			return 0, fmt.Errorf("%s: %w", j, j.err)
		}
	}
	failures = summarize(jobs, out)
	return failures, out.err
}

// runJob runs a job on new servers.
func (s *Suite) runJob(ctx context.Context, j *job) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	out := &teller{w: &j.text}
	dir := j.path(s.Dir)
	err := withPair(ctx, dir, j.profile, func(p *Pair) (err error) {
		j.res, err = s.seed(ctx, p, j, out)
		return err
	})
	return errors.Join(err, out.err, os.RemoveAll(dir))
}

// summarize prints the totals of finished jobs and returns the number of failures.
func summarize(jobs []*job, out *teller) int {
	seen := make(map[string]int)
	steps, failures := 0, 0
	for _, j := range jobs {
		steps += len(j.res.Script)
		for name, n := range j.res.Explained {
			seen[name] += n
		}
		if len(j.res.Diffs) > 0 {
			failures++
		}
	}
	out.printf("%d scripts, %d steps, %d with unexplained differences\n", len(jobs), steps, failures)
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		out.printf("  explained %d times: %s\n", seen[name], name)
	}
	if len(jobs) > FullRun && jobs[0].seed == meantSeed {
		failures += unseen(seen, out)
	}
	return failures
}
