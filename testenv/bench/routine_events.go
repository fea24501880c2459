package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/routine"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	routineQueue    = "JOBS"
	routineConsumer = "workers"
	routineSubject  = "jobs.run"

	routineStall = 1500 * time.Millisecond
	// shortestGap is the least time between two events.
	shortestGap = 2 * time.Second
	// killMargin is how long after one ack_wait a kill's stranded jobs are watched before the next leader change.
	killMargin = 7 * time.Second
)

// A plannedEvent is an event and the pause after it.
type plannedEvent struct {
	kind routine.EventKind
	gap  time.Duration
}

// plan spreads the events over one round per kill. A round has its rolling restarts, its kill, and then its deploys and
// stalls, which change no leader and fill the time in which the kill's leases must end.
func (c *routineConfig) plan() []plannedEvent {
	var events []plannedEvent
	rounds := max(c.Kills, 1)
	share := func(total, part, parts uint) uint { return total*(part+1)/parts - total*part/parts }
	for round := range rounds {
		for range share(c.Restarts, round, rounds) * clusterNodes {
			events = append(events, plannedEvent{routine.Restart, shortestGap})
		}
		stalls := share(c.Stalls, round, rounds)
		others, gap := stalls+share(c.Deploys, round, rounds), shortestGap
		if c.Kills > 0 {
			gap = max(gap, (c.AckWait+killMargin)/time.Duration(others+1))
			events = append(events, plannedEvent{routine.Kill, gap})
		}
		for i := range others {
			kind := routine.Deploy
			if share(stalls, others-1-i, others) > 0 {
				kind = routine.Stall
			}
			events = append(events, plannedEvent{kind, gap})
		}
	}
	return events
}

// A routineTrial causes events on one running system.
type routineTrial struct {
	*system
	control          jetstream.JetStream
	load             *routine.Load
	restarts, stalls int // so far
}

// run takes a system and its load through the planned events, and returns the history.
func (c *routineRunner) run(ctx context.Context, r *routineRun, s *system) (*routine.History, error) {
	t := &routineTrial{system: s}
	nc, err := nats.Connect(t.urls, nats.MaxReconnects(-1), nats.IgnoreDiscoveredServers())
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	t.control, _ = jetstream.New(nc) // only options can fail
	if err := t.createQueue(ctx, r.kind, c.launcher.bin.holdfast, c.AckWait); err != nil {
		return nil, err
	}
	plan := c.plan()
	ctx, cancel := context.WithTimeout(ctx, time.Duration(len(plan)+1)*c.AckWait+5*eventTimeout)
	defer cancel()
	t.load, err = routine.Start(ctx, routine.Config{
		URLs: t.urls, Queue: routineQueue, Consumer: routineConsumer, Subject: routineSubject,
		AckWait: c.AckWait, Workers: int(c.Workers), Kinds: c.workerKinds(r.workers), RunsOnce: r.runsOnce(), Seed: c.Seed,
	})
	if err != nil {
		return nil, err
	}
	defer func() { cancel(); t.load.Close() }()
	next := 2 * shortestGap
	for i, p := range plan {
		if err := routine.Pause(ctx, next-t.load.Now()); err != nil {
			return nil, err
		}
		e, err := t.cause(ctx, p.kind)
		if err != nil {
			return nil, fmt.Errorf("event %d (%s): %w", i+1, p.kind, err)
		}
		_, _ = fmt.Fprintf(c.log, "%s, %d/%d at %.3f: %v\n", r.title(), i+1, len(plan), e.Begin.Seconds(), e)
		next = max(e.End+shortestGap, e.Begin+p.gap)
		if e.Kind == routine.Kill {
			next = max(next, e.Serving+p.gap)
		}
	}
	if err := routine.Pause(ctx, next-t.load.Now()); err != nil {
		return nil, err
	}
	return t.load.Finish(ctx)
}

func (c *routineRunner) workerKinds(names []string) (kinds []routine.StartWorker) {
	known := map[string]routine.StartWorker{
		"consume": routine.StartConsume, "package": routine.StartPackage,
		"command": routine.StartCommand(c.launcher.bin.holdfast), libraryKind: routine.StartLibrary(c.library),
	}
	for _, name := range names {
		kinds = append(kinds, known[name])
	}
	return kinds
}

// createQueue uses `holdfast queue add`, or makes a plain work queue on JetStream.
func (t *routineTrial) createQueue(ctx context.Context, k kind, bin string, ackWait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	if k == holdfast {
		cmd := exec.CommandContext(ctx, bin, "queue", "add", routineQueue, "-s", t.urls, "--ack-wait", ackWait.String())
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("holdfast queue add: %w: %s", err, out)
		}
		return nil
	}
	s, err := t.control.CreateStream(ctx, jetstream.StreamConfig{
		Name: routineQueue, Subjects: []string{routineSubject}, Replicas: clusterNodes, Retention: jetstream.WorkQueuePolicy,
	})
	if err == nil {
		_, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: routineConsumer, AckWait: ackWait})
	}
	return err
}

// cause runs one event, and returns when the cluster is whole again. Restarts take the nodes in turn, and stalls alternate
// between the leader's disk and all disks.
func (t *routineTrial) cause(ctx context.Context, k routine.EventKind) (e routine.Event, err error) {
	if k == routine.Deploy {
		return t.load.Deploy(ctx)
	}
	waits, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	leader, err := t.leader(waits, time.Time{})
	if err != nil {
		return e, err
	}
	node := t.members[leader]
	switch k {
	case routine.Kill:
		e = t.load.Begin(ctx, k, node.name)
		err = node.kill()
	case routine.Restart:
		node = t.members[t.restarts%clusterNodes]
		t.restarts++
		e = t.load.Begin(ctx, k, node.name)
		err = node.stop()
	default:
		disks, detail := t.disks[leader:leader+1], "the disk of "+node.name
		t.stalls++
		if t.stalls%2 == 0 {
			disks, detail = t.disks, "all disks"
		}
		e = t.load.Begin(ctx, k, detail)
		err = freezeFor(ctx, disks, routineStall)
	}
	if err := errors.Join(err, process.Until(waits, func() error { _, err := t.groups(waits); return err })); err != nil {
		return e, err
	}
	e.Serving = t.load.Now()
	back := time.Now()
	if k != routine.Stall {
		if err := node.start(); err != nil {
			return e, err
		}
	}
	after, err := t.leader(waits, back)
	e.NewLeader = after != leader || k == routine.Kill
	return t.load.End(e), err
}

// groups returns the replicas of the consumer and of the stream, as their leaders report them.
func (t *routineTrial) groups(ctx context.Context) ([]*jetstream.ClusterInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, calmAfter)
	defer cancel()
	s, err := t.control.Stream(ctx, routineQueue)
	if err != nil {
		return nil, err
	}
	c, err := s.Consumer(ctx, routineConsumer)
	if err != nil {
		return nil, err
	}
	groups := []*jetstream.ClusterInfo{c.CachedInfo().Cluster, s.CachedInfo().Cluster}
	if slices.ContainsFunc(groups, func(g *jetstream.ClusterInfo) bool { return g == nil || g.Leader == "" }) {
		return nil, errors.New("the queue has no leader")
	}
	return groups, nil
}

// leader returns the node that leads the consumer, once all replicas are current and were heard from after since.
func (t *routineTrial) leader(ctx context.Context, since time.Time) (node int, err error) {
	err = process.Until(ctx, func() error {
		elapsed := time.Since(since)
		groups, err := t.groups(ctx)
		if err == nil {
			node, err = t.currentLeader(groups, elapsed)
		}
		return err
	})
	return node, err
}
