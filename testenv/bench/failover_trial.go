package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	failoverNodes    = 3
	failoverStream   = "JOBS"
	failoverConsumer = "workers"
	// failoverPush names the push consumer and its deliver group. Each consumer gets every other message.
	failoverPush        = "pushed"
	failoverDeliver     = "deliver"
	failoverPullSubject = "jobs.pull"
	failoverPushSubject = "jobs.push"

	// eventTimeout bounds one event with its recovery. A worker that misses a leader change pauses for 30 s.
	eventTimeout = 2 * time.Minute
	// calmAfter is how long after an event every client must still make progress before the event is over.
	calmAfter = 500 * time.Millisecond
	// controlTimeout bounds one API request of the benchmark itself.
	controlTimeout = time.Second
)

// A trial is one running system with a publisher, a pull worker and a push worker on each node.
type trial struct {
	kind    kind
	system  *system
	control jetstream.JetStream
	clients [failoverNodes]*clients // nil while the node is down
}

// begin creates the queue and starts the clients.
func (t *trial) begin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	if err := t.createQueue(ctx); err != nil {
		return err
	}
	for i := range t.clients {
		if err := t.connect(ctx, i); err != nil {
			return err
		}
	}
	return t.waitCalm(ctx)
}

// createQueue opens the control connection and creates the stream and its consumers.
func (t *trial) createQueue(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()
	nc, err := nats.Connect(t.system.urls, nats.MaxReconnects(-1), nats.ReconnectWait(calmAfter))
	if err != nil {
		return err
	}
	t.control, err = jetstream.New(nc)
	if err != nil {
		nc.Close()
		return err
	}
	s, err := t.control.CreateStream(ctx, jetstream.StreamConfig{
		Name: failoverStream, Subjects: []string{"jobs.*"}, Replicas: failoverNodes, Retention: jetstream.WorkQueuePolicy,
	})
	if err != nil {
		return err
	}
	_, pullErr := s.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: failoverConsumer, FilterSubject: failoverPullSubject,
	})
	_, pushErr := s.CreatePushConsumer(ctx, jetstream.ConsumerConfig{
		Durable: failoverPush, FilterSubject: failoverPushSubject,
		DeliverSubject: failoverDeliver, DeliverGroup: failoverPush,
	})
	return errors.Join(pullErr, pushErr)
}

func (t *trial) close() {
	for _, c := range t.clients {
		c.close()
	}
	if t.control != nil {
		t.control.Conn().Close()
	}
}

// transfer moves the leadership through the step-down API.
func (t *trial) transfer(ctx context.Context, _ int) (outcome, error) {
	before, err := t.leader(ctx, time.Time{})
	if err != nil {
		return outcome{}, err
	}
	began := time.Now()
	subjects := []string{"$JS.API.STREAM.LEADER.STEPDOWN." + failoverStream}
	if t.kind != holdfast { // in Holdfast a consumer moves with its stream
		const stepDown = "$JS.API.CONSUMER.LEADER.STEPDOWN." + failoverStream + "."
		subjects = append(subjects, stepDown+failoverConsumer, stepDown+failoverPush)
	}
	for _, subject := range subjects {
		m, err := t.control.Conn().RequestWithContext(ctx, subject, nil)
		if err != nil {
			return outcome{}, fmt.Errorf("%s: %w", subject, err)
		}
		var reply struct{ Success bool }
		if json.Unmarshal(m.Data, &reply) != nil || !reply.Success {
			return outcome{}, fmt.Errorf("%s: %s", subject, m.Data)
		}
	}
	if after, err := t.leader(ctx, time.Time{}); err != nil || after == before {
		return outcome{}, errors.Join(errors.New("the leader did not change"), err)
	}
	err = t.waitCalm(ctx)
	return t.measure(began, -1), err
}

// restart stops a node with SIGTERM and starts it again. Three in a row are a rolling restart.
func (t *trial) restart(ctx context.Context, i int) (outcome, error) {
	node, began := i%failoverNodes, time.Now()
	if err := t.down(node, t.system.members[node].stop); err != nil {
		return outcome{}, err
	}
	err := t.up(ctx, node)
	return t.measure(began, node), err
}

// kill ends the stream's leader with SIGKILL, and starts it again after the clients have recovered.
func (t *trial) kill(ctx context.Context, _ int) (outcome, error) {
	node, err := t.leader(ctx, time.Time{})
	if err != nil {
		return outcome{}, err
	}
	began := time.Now()
	if err := errors.Join(t.down(node, t.system.members[node].kill), t.waitCalm(ctx)); err != nil {
		return outcome{}, err
	}
	o := t.measure(began, node)
	return o, t.up(ctx, node)
}

// down ends a node, and then its clients.
func (t *trial) down(node int, end func() error) error {
	err := end()
	t.clients[node].close()
	t.clients[node] = nil
	return err
}

// up starts a node and new clients on it, and waits until its replicas have caught up.
func (t *trial) up(ctx context.Context, node int) error {
	started := time.Now()
	if err := t.system.members[node].start(); err != nil {
		return err
	}
	if _, err := t.leader(ctx, started); err != nil {
		return err
	}
	if err := t.connect(ctx, node); err != nil {
		return err
	}
	return t.waitCalm(ctx)
}

func (t *trial) connect(ctx context.Context, node int) error {
	return process.Until(ctx, func() (err error) {
		t.clients[node], err = startClients(ctx, t.system.members[node].url)
		return err
	})
}

// leader returns the node that leads the stream, once all replicas of the stream and the consumers are current
// and were heard from after since.
func (t *trial) leader(ctx context.Context, since time.Time) (node int, err error) {
	err = process.Until(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, controlTimeout)
		defer cancel()
		elapsed := time.Since(since)
		s, err := t.control.Stream(ctx, failoverStream)
		if err != nil {
			return err
		}
		c, err := s.Consumer(ctx, failoverConsumer)
		if err != nil {
			return err
		}
		push, err := s.PushConsumer(ctx, failoverPush)
		if err != nil {
			return err
		}
		groups := []*jetstream.ClusterInfo{s.CachedInfo().Cluster, c.CachedInfo().Cluster, push.CachedInfo().Cluster}
		node, err = t.system.currentLeader(groups, elapsed)
		return err
	})
	return node, err
}

// currentLeader returns the node that leads the first group, if all replicas of all groups are current and were heard from
// within the given time.
func (s *system) currentLeader(groups []*jetstream.ClusterInfo, within time.Duration) (int, error) {
	behind := func(p *jetstream.PeerInfo) bool { return !p.Current || p.Offline || p.Active > within }
	for _, group := range groups {
		if group == nil || len(group.Replicas) != failoverNodes-1 || slices.ContainsFunc(group.Replicas, behind) {
			return 0, errors.New("not all replicas are current")
		}
	}
	node := slices.IndexFunc(s.members, func(m member) bool { return m.name == groups[0].Leader })
	if node < 0 {
		return 0, errors.New("there is no leader")
	}
	return node, nil
}

// waitCalm waits until every client has made progress calmAfter from now or later.
func (t *trial) waitCalm(ctx context.Context) error {
	after := time.Now().Add(calmAfter)
	return process.Until(ctx, func() error {
		for i, c := range t.clients {
			if c != nil && (!c.published.reached(after) || !c.received.reached(after) || !c.pushed.reached(after)) {
				return fmt.Errorf("the clients of %s have not resumed", t.system.members[i].name)
			}
		}
		return nil
	})
}

// measure returns the pauses since began of the clients of all nodes but one; -1 leaves none out.
func (t *trial) measure(began time.Time, except int) outcome {
	var o outcome
	var publishersBack, workersBack []time.Time
	for i, c := range t.clients {
		if c == nil || i == except {
			continue
		}
		pause, end := c.published.longestPause(began)
		o.publishers, publishersBack = max(o.publishers, pause), append(publishersBack, end)
		pause, end = c.received.longestPause(began)
		o.workers, workersBack = max(o.workers, pause), append(workersBack, end)
		pause, _ = c.pushed.longestPause(began)
		o.pushWorkers = max(o.pushWorkers, pause)
	}
	o.lag = slices.MaxFunc(workersBack, time.Time.Compare).Sub(slices.MinFunc(publishersBack, time.Time.Compare))
	return o
}
