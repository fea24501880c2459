package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	limitedTenants    = 10_000
	tenantsPerRequest = 250
)

// A tenantSide is one node of the comparison, and the settings of each of its tenants. No job ever reaches a limit.
type tenantSide struct {
	name     string
	binary   string
	settings map[string]any
	queue    *queue
	costs    []float64
}

// tenants measures the server's CPU time per job with and without limits for single tenants. The nodes alternate in short
// runs, so that a change of the machine's speed affects all of them.
func (r *jobsRun) tenants(ctx context.Context) (*table, error) {
	own := r.launcher.bin.holdfast
	sides := []*tenantSide{
		{name: "None", binary: own},
		{name: "Running jobs, rate and weight", binary: own, settings: map[string]any{
			"max_running": 100, "rate": "1000/s", "burst": 100, "weight": 2,
		}},
		{name: "Those and stored jobs", binary: own, settings: map[string]any{
			"max_running": 100, "rate": "1000/s", "burst": 100, "weight": 2, "max_jobs": 1000,
		}},
	}
	if r.c.Baseline != "" {
		sides = slices.Insert(sides, 0, &tenantSide{name: "None, with --baseline", binary: r.c.Baseline})
	}
	if err := r.withSides(ctx, sides, func() error { return r.compareSides(ctx, sides) }); err != nil {
		return nil, err
	}
	results := &table{head: []string{"Limits of each tenant", "Server CPU per job", "Middle half of the runs"}}
	for _, side := range sides {
		slices.Sort(side.costs)
		quarter := func(n int) float64 { return side.costs[n*(len(side.costs)-1)/4] }
		results.add(side.name, fmt.Sprintf("%.1f µs", quarter(2)), fmt.Sprintf("%.1f–%.1f µs", quarter(1), quarter(3)))
	}
	return results, nil
}

// withSides starts a node for each side for the time of f.
func (r *jobsRun) withSides(ctx context.Context, sides []*tenantSide, f func() error) (err error) {
	if len(sides) == 0 {
		return f()
	}
	run := *r
	run.dir, err = os.MkdirTemp(r.dir, "tenants")
	if err != nil {
		return err
	}
	defer func(binary string) { r.launcher.bin.holdfast = binary }(r.launcher.bin.holdfast)
	r.launcher.bin.holdfast = sides[0].binary
	return run.withNodes(ctx, 1, func(q *queue) error {
		sides[0].queue = q
		if err := q.declare(ctx); err != nil {
			return err
		}
		if err := q.configureTenants(ctx, sides[0].settings); err != nil {
			return err
		}
		return r.withSides(ctx, sides[1:], f)
	})
}

func (r *jobsRun) compareSides(ctx context.Context, sides []*tenantSide) error {
	jobs := max(r.c.Size/runsPerRound, 1)
	var profiles errgroup.Group
	for i, side := range sides {
		if r.c.Profiles != "" {
			profiles.Go(side.queue.profile(ctx, filepath.Join(r.c.Profiles, "tenants-"+strconv.Itoa(i)), r.c.Duration))
		}
	}
	for range runsPerRound * r.c.Rounds {
		for _, side := range sides {
			_, cpu, err := side.queue.cost(jobs, func() error { return side.queue.runLimitedTenants(ctx, jobs) })
			if err != nil {
				return err
			}
			r.say("%s: %.1f µs", side.name, cpu)
			side.costs = append(side.costs, cpu)
		}
	}
	return profiles.Wait()
}

func (q *queue) configureTenants(ctx context.Context, settings map[string]any) error {
	for first := 0; first < limitedTenants && settings != nil; first += tenantsPerRequest {
		tenants := map[string]any{}
		for i := range tenantsPerRequest {
			tenants["tenant"+strconv.Itoa(first+i)] = settings
		}
		body, _ := json.Marshal(map[string]any{"tenants": tenants}) // it has only texts and numbers
		reply, err := q.workers.Conn().RequestWithContext(ctx, "$JS.API.JOB.CONFIGURE."+jobStream, body)
		if err != nil {
			return err
		}
		var outcome jsapi.SuccessResponse
		if err := json.Unmarshal(reply.Data, &outcome); err != nil || !outcome.Success {
			return errors.Join(fmt.Errorf("configuring tenants: %s", reply.Data), err)
		}
	}
	return nil
}

func (q *queue) runLimitedTenants(ctx context.Context, jobs int) error {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	worker, err := q.consumer.Consume(func(m jetstream.Msg) {
		_ = m.Ack() // a lost ack shows as a redelivery
	})
	if err != nil {
		return err
	}
	defer worker.Stop()
	if err := q.publishForTenants(ctx, jobs, "tenant", limitedTenants); err != nil {
		return err
	}
	return q.awaitStored(ctx, 0)
}
