package upgrade

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// TestUpgradedClusterGetsMoreGroups raises a cluster with eight busy queues from one group to four.
func TestUpgradedClusterGetsMoreGroups(t *testing.T) {
	release, current := previousRelease(t), buildCurrent(t)
	tuning := []string{"--placement-tuning", "stable=2s,window=10s,min-rate=1,retire=1s"}
	c := newCluster(t, buildRelease(t, release), 3, tuning...)
	must(t, c.StartAll())
	must(t, c.WaitReady(bounded(t)))
	js := connect(t, c.URLs(), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
	var queues []*busyQueue
	for i := range 8 {
		queues = append(queues, startBusyQueue(t, js, fmt.Sprint("Q", i)))
	}
	restart := func(n *process.Node, stop func() error) {
		must(t, stop())
		_, err := n.Exited(bounded(t))
		must(t, err)
		n.SetBinary(current)
		must(t, n.Start())
		must(t, c.WaitReady(bounded(t)))
		for _, q := range queues {
			q.awaitProgress()
		}
	}
	first := c.Nodes[0]
	setGroups := func(args ...string) string {
		args = append([]string{"cluster", "groups", "--admin", first.Admin}, args...)
		out, err := exec.CommandContext(bounded(t), current, args...).CombinedOutput()
		return fmt.Sprintf("%s%v", out, err)
	}
	for _, n := range c.Nodes {
		restart(n, n.Stop)
	}
	poll.Until(t, func() bool { return strings.Contains(setGroups("4"), "Groups wanted: 4") })
	leader, err := c.Leader(bounded(t), 1)
	must(t, err)
	restart(leader, leader.Kill)
	awaitGroups(t, first, 4, len(queues))
	for _, n := range c.Nodes {
		restart(n, n.Stop)
	}
	for _, q := range queues {
		q.stopping.Store(true)
	}
	for _, q := range queues {
		q.finish()
	}

	backup := filepath.Join(t.TempDir(), "backup")
	runCommand(t, current, "backup", backup, "--admin", first.Admin)
	c.Close()
	c = newCluster(t, current, 3, tuning...)
	first = c.Nodes[0]
	runCommand(t, current, "restore", backup, "--data-dir", filepath.Join(c.Dir, first.ID), "--node-id", first.ID)
	must(t, c.StartAll())
	must(t, c.WaitReady(bounded(t)))
	awaitGroups(t, first, 4, len(queues))
	if out := setGroups(); !strings.Contains(out, "Groups wanted: 4") {
		t.Errorf("after the restore: %s", out)
	}
	runCommand(t, current, "cluster", "accept-clock", "--admin", first.Admin) // no stream moves just after a restore
	t.Log(setGroups("2"))
	awaitGroups(t, first, 2, len(queues))
	js = connect(t, c.URLs())
	for _, q := range queues {
		awaitRecords(t, js, q.name, q.stored.Load())
	}
}

// awaitGroups waits until so many groups share the queues, each with three healthy voters.
func awaitGroups(t *testing.T, n *process.Node, groups, queues int) {
	t.Helper()
	poll.Within(t, 3*patience, "the queues are spread", func(ctx context.Context) error {
		var a cluster.Availability
		body, err := n.Get(ctx, "/availability")
		if err != nil || json.Unmarshal(body, &a) != nil || len(a.Groups) != 1+groups {
			return fmt.Errorf("%s: %w", body, err)
		}
		sum := 0
		unfit := slices.ContainsFunc(a.Groups[1:], func(g cluster.GroupAvailability) bool {
			sum += g.Placement.Streams
			return g.Healthy != 3 || g.Placement.Streams == 0
		})
		if unfit || sum != queues {
			return fmt.Errorf("%s", body)
		}
		return nil
	})
}

// A busyQueue has a producer, and a worker that saves one step in each of a job's first two runs.
type busyQueue struct {
	t            *testing.T
	js           jetstream.JetStream
	name         string
	stopping     atomic.Bool
	producer     sync.WaitGroup
	stored, done atomic.Uint64
}

func startBusyQueue(t *testing.T, js jetstream.JetStream, name string) *busyQueue {
	t.Helper()
	request(t, js, "$JS.API.JOB.DECLARE."+name, nil, &struct{}{})
	q := &busyQueue{t: t, js: js, name: name}
	var worker sync.WaitGroup
	q.producer.Go(q.produce)
	worker.Go(q.work)
	t.Cleanup(q.producer.Wait)
	t.Cleanup(worker.Wait)
	return q
}

// produce repeats each job until it is confirmed.
func (q *busyQueue) produce() {
	for pace := time.Tick(100 * time.Millisecond); q.t.Context().Err() == nil; <-pace {
		id := fmt.Sprint(q.stored.Load())
		ctx, cancel := context.WithTimeout(q.t.Context(), time.Second)
		_, err := q.js.Publish(ctx, strings.ToLower(q.name)+".task", []byte(id), jetstream.WithMsgID(id))
		if cancel(); err != nil {
			continue
		}
		if q.stored.Add(1); q.stopping.Load() {
			return
		}
	}
}

func (q *busyQueue) work() {
	saved := map[string]int{} // the confirmed steps of each job; its checkpoint has one byte for each
	for nc, pace := q.js.Conn(), time.Tick(20*time.Millisecond); q.t.Context().Err() == nil; {
		job, err := q.next()
		if err != nil || job.Reply == "" {
			<-pace
			continue
		}
		steps, _ := base64.StdEncoding.DecodeString(job.Header.Get("Holdfast-Checkpoint"))
		id, reply := string(job.Data), &nats.Msg{Subject: job.Reply, Data: []byte("+ACK")}
		if len(steps) < saved[id] {
			q.t.Errorf("job %s of %s has %d steps, but %d were confirmed", id, q.name, len(steps), saved[id])
		}
		if len(steps) < 2 {
			reply.Data, reply.Header = []byte("+SNOOZE 200ms"), nats.Header{"Holdfast-Checkpoint": {encode(string(steps) + "1")}}
		}
		if answer, err := nc.RequestMsg(reply, time.Second); err == nil && len(answer.Data) == 0 {
			saved[id] = len(steps) + 1
			if len(steps) == 2 {
				q.done.Add(1)
			}
		}
	}
}

func (q *busyQueue) next() (*nats.Msg, error) {
	nc := q.js.Conn()
	inbox, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = inbox.Unsubscribe() }()
	err = nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+q.name+".workers", inbox.Subject, []byte(`{"batch":1,"expires":500000000}`))
	if err != nil {
		return nil, err
	}
	return inbox.NextMsg(2 * time.Second)
}

func (q *busyQueue) awaitProgress() {
	before := q.done.Load()
	poll.Within(q.t, patience, q.name+" finishes jobs", func() bool { return q.done.Load() > before })
}

func (q *busyQueue) finish() {
	q.producer.Wait()
	awaitRecords(q.t, q.js, q.name, q.stored.Load())
	q.t.Logf("%s has finished %d jobs", q.name, q.stored.Load())
}

// awaitRecords waits until so many jobs of a queue have ended, and none as a dead letter.
func awaitRecords(t *testing.T, js jetstream.JetStream, queue string, jobs uint64) {
	for suffix, want := range map[string]uint64{"": 0, "_DEAD": 0, "_HISTORY": jobs} {
		poll.Within(t, patience, queue+suffix, func(ctx context.Context) error {
			s, err := js.Stream(ctx, queue+suffix)
			if err == nil && s.CachedInfo().State.Msgs != want {
				err = fmt.Errorf("%d messages, want %d", s.CachedInfo().State.Msgs, want)
			}
			return err
		})
	}
}
