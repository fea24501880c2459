package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	jobsPerHeldTenant = 5
	freeTenants       = 100
	runsPerRound      = 5
)

// holds measures how fast the jobs of some tenants are stored and run, in one cluster alone and in another beside held
// tenants. The clusters alternate in short runs, so that a change of the machine's speed affects both.
func (r *jobsRun) holds(ctx context.Context) (results *table, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	second := *r
	second.dir, err = os.MkdirTemp(r.dir, "held")
	if err != nil {
		return nil, err
	}
	err = r.with(ctx, func(alone *queue) error {
		return second.with(ctx, func(beside *queue) (err error) {
			results, err = r.compareHolds(ctx, []*queue{alone, beside})
			return err
		})
	})
	return results, err
}

func (r *jobsRun) compareHolds(ctx context.Context, queues []*queue) (*table, error) {
	held := []int{0, max(r.c.Backlog/100, 1)}
	for side, q := range queues {
		if err := q.declare(ctx); err != nil {
			return nil, err
		}
		if err := q.holdTenants(ctx, held[side]); err != nil {
			return nil, err
		}
	}
	var rates, costs [2][]float64
	jobs := max(r.c.Size/runsPerRound, 1)
	for range runsPerRound * r.c.Rounds {
		for side, q := range queues {
			rate, cpu, err := q.cost(jobs, func() error { return q.runFreeTenants(ctx, jobs, held[side]) })
			if err := errors.Join(err, q.checkOnlyHeldJobs(ctx, held[side])); err != nil {
				return nil, err
			}
			r.say("beside %d held tenants: %.0f jobs/s, %.1f µs", held[side], rate, cpu)
			rates[side], costs[side] = append(rates[side], rate), append(costs[side], cpu)
		}
	}
	results := &table{head: []string{"Held tenants", "Other jobs per second", "Server CPU per job"}}
	for side, tenants := range held {
		slices.Sort(rates[side])
		slices.Sort(costs[side])
		middle := len(rates[side]) / 2
		results.add(strconv.Itoa(tenants), fmt.Sprintf("%.0f", rates[side][middle]),
			fmt.Sprintf("%.1f µs", costs[side][middle]))
	}
	return results, nil
}

// publishForTenants spreads jobs over the tenants of one name.
func (q *queue) publishForTenants(ctx context.Context, jobs int, name string, tenants int) error {
	return q.publish(ctx, jobs, func(i int) *nats.Msg {
		return newJob(0, time.Now(), jsapi.HdrJobTenant, name+strconv.Itoa(i%tenants))
	})
}

// holdTenants returns each job of some new tenants with a hold, until all of them are held.
func (q *queue) holdTenants(ctx context.Context, tenants int) error {
	if err := q.publishForTenants(ctx, jobsPerHeldTenant*tenants, "held", tenants); err != nil {
		return err
	}
	hold := nats.Header{"X-Holdfast-Hold": {"tenant 1h"}}
	for q.checkOnlyHeldJobs(ctx, tenants) != nil {
		batch, err := q.consumer.FetchNoWait(500)
		if err != nil {
			return err
		}
		for m := range batch.Messages() {
			reply := &nats.Msg{Subject: m.Reply(), Header: hold, Data: []byte("+SNOOZE 0s")}
			err = errors.Join(err, q.workers.Conn().PublishMsg(reply))
		}
		if err := errors.Join(err, batch.Error(), ctx.Err()); err != nil {
			return err
		}
	}
	return rest(ctx, q.system.pids)
}

func (q *queue) runFreeTenants(ctx context.Context, jobs, heldTenants int) error {
	worker, err := q.consumer.Consume(func(m jetstream.Msg) {
		_ = m.Ack() // a lost ack shows as a redelivery
	})
	if err != nil {
		return err
	}
	defer worker.Stop()
	if err := q.publishForTenants(ctx, jobs, "free", freeTenants); err != nil {
		return err
	}
	return q.awaitStored(ctx, jobsPerHeldTenant*heldTenants)
}

// checkOnlyHeldJobs returns an error unless all jobs of the held tenants are ready, and none counts as runnable.
func (q *queue) checkOnlyHeldJobs(ctx context.Context, tenants int) error {
	reply, err := q.workers.Conn().RequestWithContext(ctx, "$JS.API.CONSUMER.INFO."+jobStream+"."+jobConsumer, nil)
	if err != nil {
		return err
	}
	info := jsapi.ConsumerInfo{Holds: &jsapi.Holds{}, Runnable: new(uint64)}
	if err := json.Unmarshal(reply.Data, &info); err != nil {
		return err
	}
	if info.Holds.TenantCount != tenants || info.NumPending != uint64(jobsPerHeldTenant*tenants) || *info.Runnable != 0 {
		return fmt.Errorf("want %d held tenants and no runnable job, got %s", tenants, reply.Data)
	}
	return nil
}
