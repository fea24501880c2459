package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	scaleConsumer = "worker"
	// sampledQueues is how many queues, spread from the first to the last, must run a job to end an outage.
	sampledQueues = 21
	// outageTimeout bounds a failover or a restart.
	outageTimeout = 10 * time.Minute
	// queuesBudget is the memory of the nodes in queuesInBudget.
	queuesBudget = "--memory=600MB"
)

func scaleQueueName(i int) string { return "Q" + strconv.Itoa(i) }

// queues creates many queues with a consumer and a message each, then kills the leader, then restarts all nodes.
func (t *scaleTrial) queues(ctx context.Context) error {
	return t.on(ctx, holdfast, func(c *scaleCluster) error {
		if err := t.createQueues(ctx, c); err != nil {
			return err
		}
		if err := t.recordRSS(c, currentRSS, reading{title: "RSS, MB"}); err != nil {
			return err
		}
		if err := t.killLeader(ctx, c); err != nil {
			return fmt.Errorf("failover: %w", err)
		}
		if err := t.restartAll(ctx, c); err != nil {
			return fmt.Errorf("restart: %w", err)
		}
		if err := t.checkCounts(ctx, c); err != nil {
			return err
		}
		return t.recordRSS(c, currentRSS, reading{title: "RSS after the restart, MB"})
	})
}

// queuesInBudget is queues on nodes with a small memory budget.
func (t *scaleTrial) queuesInBudget(ctx context.Context) error {
	l := *t.launcher
	l.holdfastArgs = append([]string{queuesBudget}, l.holdfastArgs...)
	t.launcher = &l
	return t.queues(ctx)
}

func (t *scaleTrial) recordRSS(c *scaleCluster, field string, r reading) (err error) {
	r.value, err = c.rss(field)
	if err == nil {
		t.record(r)
	}
	return err
}

func (t *scaleTrial) createQueues(ctx context.Context, c *scaleCluster) error {
	for _, step := range []struct {
		title string
		call  func(context.Context, int) error
	}{
		{"queues created per second", func(ctx context.Context, i int) error {
			return c.createQueue(ctx, scaleQueueName(i))
		}},
		{"consumers created per second", func(ctx context.Context, i int) error {
			_, err := c.js.CreateConsumer(ctx, scaleQueueName(i), jetstream.ConsumerConfig{Durable: scaleConsumer})
			return err
		}},
		{"first publishes per second", func(ctx context.Context, i int) error {
			_, err := c.js.Publish(ctx, scaleQueueName(i), []byte("job"))
			return err
		}},
	} {
		took, err := timeCalls(ctx, t.size, step.call)
		if err != nil {
			return fmt.Errorf("%s: %w", step.title, err)
		}
		t.record(reading{title: step.title, value: float64(t.size) / took})
	}
	return nil
}

// killLeader times the outage after SIGKILL to the first queue's leader, and starts that node again.
func (t *scaleTrial) killLeader(ctx context.Context, c *scaleCluster) error {
	s, err := c.js.Stream(ctx, scaleQueueName(0))
	if err != nil {
		return err
	}
	cluster := s.CachedInfo().Cluster
	i := slices.IndexFunc(c.system.members, func(m member) bool { return cluster != nil && m.name == cluster.Leader })
	if i < 0 {
		return fmt.Errorf("no node leads %s: %+v", scaleQueueName(0), cluster)
	}
	leader, began := c.system.members[i], time.Now()
	if err := leader.kill(); err != nil {
		return err
	}
	if err := t.awaitJobs(ctx, c); err != nil {
		return err
	}
	t.record(reading{title: "failover, s", value: time.Since(began).Seconds()})
	if err := leader.start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, outageTimeout)
	defer cancel()
	return process.Until(ctx, func() error { return allCurrent(ctx, s) })
}

// allCurrent fails unless both followers of a stream have caught up.
func allCurrent(ctx context.Context, s jetstream.Stream) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	info, err := s.Info(ctx)
	if err != nil {
		return err
	}
	behind := func(p *jetstream.PeerInfo) bool { return !p.Current || p.Offline }
	if c := info.Cluster; c == nil || len(c.Replicas) < clusterNodes-1 || slices.ContainsFunc(c.Replicas, behind) {
		return errors.New("a replica has not caught up")
	}
	return nil
}

// restartAll stops all nodes with SIGTERM, and times the outage from their new start.
func (t *scaleTrial) restartAll(ctx context.Context, c *scaleCluster) error {
	nodes := c.system.members
	if _, err := timeCalls(ctx, len(nodes), func(_ context.Context, i int) error { return nodes[i].stop() }); err != nil {
		return err
	}
	began := time.Now()
	for _, m := range nodes {
		if err := m.start(); err != nil {
			return err
		}
	}
	if err := t.awaitJobs(ctx, c); err != nil {
		return err
	}
	t.record(reading{title: "restart of all nodes, s", value: time.Since(began).Seconds()})
	return nil
}

// awaitJobs returns when each sampled queue has taken a publish, delivered a job and confirmed its ack.
func (t *scaleTrial) awaitJobs(ctx context.Context, c *scaleCluster) error {
	ctx, cancel := context.WithTimeout(ctx, outageTimeout)
	defer cancel()
	_, err := timeCalls(ctx, sampledQueues, func(ctx context.Context, i int) error {
		name := scaleQueueName(i * (t.size - 1) / (sampledQueues - 1))
		return process.Until(ctx, func() error { return c.runJob(ctx, name) })
	})
	return err
}

func (c *scaleCluster) runJob(ctx context.Context, queue string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // a request that was lost with its node costs this much
	defer cancel()
	if _, err := c.js.Publish(ctx, queue, []byte("job")); err != nil {
		return err
	}
	consumer, err := c.js.Consumer(ctx, queue, scaleConsumer)
	if err != nil {
		return err
	}
	m, err := consumer.Next(jetstream.FetchMaxWait(time.Second))
	if err != nil {
		return err
	}
	return m.DoubleAck(ctx)
}

// checkCounts checks that no queue or consumer was lost.
func (t *scaleTrial) checkCounts(ctx context.Context, c *scaleCluster) error {
	ctx, cancel := context.WithTimeout(ctx, scaleCallTimeout)
	defer cancel()
	return process.Until(ctx, func() error {
		info, err := c.js.AccountInfo(ctx)
		if err == nil && (info.Streams != t.size || info.Consumers != t.size) {
			return fmt.Errorf("%d queues and %d consumers exist, want %d each", info.Streams, info.Consumers, t.size)
		}
		return err
	})
}
