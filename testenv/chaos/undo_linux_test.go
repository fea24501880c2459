package chaos

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// longWait lets jobs outlast the search that precedes a removal.
const longWait = 20 * time.Second

var (
	plainTask  = holdfast.NewTask[string, string]("SHOP", "plain")
	fillerTask = holdfast.NewTask[string, string]("SHOP", "filler")
	cronTask   = holdfast.NewTask[string, string]("SHOP", "cron")
	orderFlow  = holdfast.NewWorkflow[string, string]("SHOP", "order")
)

// A shop is a cluster with a queue, and the number of times that each of its jobs and steps has run.
type shop struct {
	tb      testing.TB
	cluster *process.Cluster
	bin     string
	client  *holdfast.Client

	mu      sync.Mutex
	runs    map[string]int // has the work that is owed, at first with 0
	firings atomic.Int64
}

func newShop(tb testing.TB, nodes int) *shop {
	tb.Helper()
	s := &shop{tb: tb, bin: binaryWith(tb.Context(), tb), runs: map[string]int{}}
	s.cluster = processtest.Start(tb, process.Config{Bin: s.bin, Nodes: nodes})
	conn, err := nats.Connect(s.cluster.URLs(), nats.MaxReconnects(-1), nats.ReconnectBufSize(-1))
	must(tb, "connecting", err)
	tb.Cleanup(conn.Close)
	s.client = holdfast.New(conn)
	return s
}

// run runs a command, and decodes its result.
func (s *shop) run(command string, result any) error {
	args := append(strings.Fields(command), "--json", "--server", s.cluster.URLs())
	var stderr strings.Builder
	program := exec.CommandContext(s.tb.Context(), s.bin, args...)
	program.Stderr = &stderr
	output, err := program.Output()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, &stderr)
	}
	return json.Unmarshal(output, result)
}

func (s *shop) add(runs int, names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range names {
		s.runs[name] += runs
	}
}

// fill stores jobs that do not run during the test.
func (s *shop) fill(count int, args func() string) {
	const chunk = 5000
	for ; count > 0; count -= chunk {
		items := make([]holdfast.Item[string], min(count, chunk))
		for i := range items {
			items[i].Args = args()
		}
		_, err := fillerTask.EnqueueMany(s.tb.Context(), s.client, items, holdfast.Delay(24*time.Hour))
		must(s.tb, "filling the queue", err)
	}
}

func (s *shop) work(ctx context.Context) error {
	record := func(name string) (string, error) {
		s.add(1, name)
		return name, nil
	}
	return s.client.Work(ctx, holdfast.Worker{Concurrency: 8},
		plainTask.Handle(func(_ context.Context, _ *holdfast.Job, name string) (string, error) { return record(name) }),
		cronTask.Handle(func(context.Context, *holdfast.Job, string) (string, error) {
			return fmt.Sprint(s.firings.Add(1)), nil
		}),
		orderFlow.Handle(func(ctx context.Context, job *holdfast.Job, name string) (string, error) {
			if _, err := holdfast.Step(ctx, job, "charge", func() (string, error) { return record(name + " charge") }); err != nil {
				return "", err
			}
			if _, err := holdfast.Map(ctx, job, "parts", plainTask, []string{name + " left", name + " right"}); err != nil {
				return "", err
			}
			if err := holdfast.Sleep(ctx, job, "sleep", longWait); err != nil {
				return "", err
			}
			return holdfast.Step(ctx, job, "ship", func() (string, error) { return record(name + " ship") })
		}))
}

// produce enqueues jobs of every kind until stop is closed. Their IDs make it safe to repeat an enqueue.
func (s *shop) produce(stop <-chan struct{}) (err error) {
	ctx := s.tb.Context()
	enqueue := func(task *holdfast.Task[string, string], name string, options ...holdfast.Option) {
		if err == nil {
			err = process.Until(ctx, func() error {
				_, err := task.Enqueue(ctx, s.client, name, append(options, holdfast.ID(name))...)
				return err
			})
		}
	}
	for n := 0; err == nil; n++ {
		select {
		case <-stop:
			return nil
		case <-time.After(10 * time.Millisecond):
		}
		name := fmt.Sprint(n)
		s.add(0, name+" keyed", name+" member", name+" join", name+" charge", name+" left", name+" right", name+" ship")
		enqueue(plainTask, name+" keyed", holdfast.Key(fmt.Sprint(n%3)))
		enqueue(plainTask, name+" member", holdfast.Batch(name), holdfast.Delay(longWait))
		enqueue(plainTask, name+" join", holdfast.After(name))
		enqueue(orderFlow, name)
	}
	return err
}

// runThroughKill runs a command, and kills the leader as soon as the first removal meets a condition.
func (s *shop) runThroughKill(command string, when func(*jsapi.JobRemoval) bool) {
	ctx, ended := s.tb.Context(), make(chan error, 1)
	leader, err := s.cluster.Leader(ctx, 1)
	must(s.tb, "finding the leader", err)
	go func() { ended <- s.run(command, new(any)) }()
	poll.For(s.tb, "the start of "+command, func() bool {
		var removals []jsapi.JobRemoval
		return s.run("queue undo SHOP", &removals) == nil && len(removals) > 0 && when(&removals[0])
	})
	must(s.tb, "killing the leader", leader.Kill())
	must(s.tb, command, <-ended)
	must(s.tb, "starting the node again", processtest.Boot(ctx, s.cluster))
}

func TestOneUndoBringsBackABusyQueueThroughKills(t *testing.T) {
	long(t)
	const fillers = 40_000
	for _, removal := range []string{"purge SHOP", "cancel SHOP --filter >"} {
		t.Run(removal, func(t *testing.T) {
			s, stop, produced := newShop(t, 3), make(chan struct{}), make(chan error, 1)
			s.fill(fillers, rand.Text)
			must(t, "scheduling", cronTask.Schedule(t.Context(), s.client, holdfast.Schedule{Name: "cron", Pattern: "@every 1s"}, ""))
			go func() { _ = s.work(t.Context()) }() // the missing runs would show its failure
			go func() { produced <- s.produce(stop) }()
			poll.For(t, "three firings", func() bool { return s.firings.Load() >= 3 })

			s.runThroughKill("queue "+removal+" --everything --force", func(r *jsapi.JobRemoval) bool { return r.Removed > 0 })
			must(t, "purging the history", s.run("queue purge SHOP --history --force", new(any)))
			s.runThroughKill("queue undo SHOP 1", func(r *jsapi.JobRemoval) bool { return r.Resumed > 0 })
			var undone []jsapi.JobRemoval
			must(t, "repeating the undo", s.run("queue undo SHOP 1", &undone))
			t.Logf("%+v", undone[0])
			if undone[0].Removed < fillers+10 {
				t.Error("the removal has found hardly any job of the producer")
			}

			firings := s.firings.Load()
			poll.For(t, "further firings", func() bool { return s.firings.Load() >= firings+2 })
			close(stop)
			must(t, "producing", <-produced)
			poll.Until(t, func() error {
				counts, err := s.client.Queue("SHOP").Counts(t.Context())
				if err == nil && counts != (holdfast.Counts{Delayed: fillers}) {
					err = fmt.Errorf("the queue has %+v", counts)
				}
				return err
			})
			s.mu.Lock()
			defer s.mu.Unlock()
			for name, runs := range s.runs {
				if runs != 1 {
					t.Errorf("%q has run %d times", name, runs)
				}
			}
		})
	}
}

// BenchmarkRemovals reports the node's processor time for removing JOBS jobs of 1 kB and for undoing that, as multiples of the
// time for enqueueing them. It also reports the longest enqueue of another queue meanwhile.
func BenchmarkRemovals(b *testing.B) {
	other := holdfast.NewTask[string, string]("OTHER", "plain")
	for _, removal := range []string{"purge SHOP", "cancel SHOP --filter >"} {
		b.Run(strings.Fields(removal)[0], func(b *testing.B) {
			s := newShop(b, 1)
			var slowest atomic.Int64
			cost := func(work func()) float64 {
				before, _ := process.CPUSeconds(s.cluster.Nodes[0].PID()) // the second call reports any error
				work()
				after, err := process.CPUSeconds(s.cluster.Nodes[0].PID())
				must(b, "reading the processor time", err)
				return after - before
			}
			enqueue := cost(func() {
				s.fill(setting(b, "JOBS", jsapi.MaxRemovedJobs), func() (text string) {
					for len(text) < 1000 {
						text += rand.Text()
					}
					return text
				})
			})
			go func() {
				for tick := time.Tick(50 * time.Millisecond); b.Context().Err() == nil; <-tick {
					began := time.Now()
					_, _ = other.Enqueue(b.Context(), s.client, "") // a failure takes long
					slowest.Store(max(slowest.Load(), time.Since(began).Milliseconds()))
				}
			}()
			b.ReportMetric(enqueue, "enqueue-s")
			b.ReportMetric(cost(func() { must(b, removal, s.run("queue "+removal+" --force", new(any))) })/enqueue, "x-remove")
			b.ReportMetric(cost(func() { must(b, "undoing", s.run("queue undo SHOP 1", new(any))) })/enqueue, "x-undo")
			b.ReportMetric(float64(slowest.Load()), "other-queue-max-ms")
		})
	}
}
