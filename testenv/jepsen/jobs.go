package jepsen

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/testenv/internal/jobload"
)

func (c *Config) validateJobs() error {
	switch {
	case !c.Jobs:
	case !c.Kind.Ours():
		return errors.New("only Holdfast has job queues: run other systems without --jobs")
	case slices.ContainsFunc(c.Nemeses, MovesClocks):
		return errors.New("the job workload compares delays with real time: run clock faults without --jobs")
	}
	return nil
}

// startJobs adds the workload of a job queue to the load, if the run has one.
func (l *load) startJobs(ctx context.Context, c *Cluster, cfg Config) (err error) {
	if !cfg.Jobs {
		return nil
	}
	var urls []string
	for _, n := range c.Nodes {
		urls = append(urls, "nats://"+n.Client)
	}
	l.jobs, err = jobload.Start(ctx, jobload.Config{
		URLs: urls, Rate: cfg.Rate, Seed: cfg.Seed, Workflows: true, Limits: true,
		Library: cfg.Library, Dir: cfg.Dir, Freeze: true,
	})
	return err
}

func (r *Report) finishJobs(ctx context.Context, w *world, l *load) {
	if l.jobs == nil {
		return
	}
	w.say("draining the job queue")
	err := w.patiently(ctx, readTimeout, func(ctx context.Context) (err error) {
		r.Jobs, err = l.jobs.Finish(ctx)
		return err
	})
	if err != nil {
		w.h.unready(err)
		w.say("%v", err)
	}
}

func (r *Report) jobProblems() []Problem {
	if r.Jobs == nil {
		return nil
	}
	var out []Problem
	for _, kind := range r.Jobs.Kinds() {
		out = append(out, Problem{"jobs " + kind, Finding{Count: r.Jobs.Findings[kind], Examples: r.Jobs.Examples[kind]}})
	}
	return out
}
