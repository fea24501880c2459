package flood

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const floodFor = 3 * time.Second

type flood struct {
	size, connections int
	reply             bool
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// binary returns the path of the server, or skips the test outside of make floods.
func binary(t *testing.T) string {
	t.Helper()
	if os.Getenv("FLOODS") != "1" {
		t.Skip("run make floods")
	}
	bin := os.Getenv("FLOOD_BIN")
	if bin == "" {
		var err error
		bin, err = process.Build(t.Context(), "../..", t.TempDir())
		must(t, err)
	}
	return bin
}

func TestFloodsLeaveEveryNodeUpAndOthersServed(t *testing.T) {
	bin := binary(t)
	few := []flood{{128, 1, true}, {128, 32, true}, {128, 32, false}, {1e6, 1, true}}
	all := append(slices.Clone(few), flood{1e6, 100, true}, flood{1e6, 100, false})
	// A test cannot count on a cgroup of its own. 921 MiB is the budget that a node chooses in a container of 1 GiB.
	for name, c := range map[string]struct {
		nodes, budget, limit int // MiB
		floods               []flood
	}{"leader": {1, 921, 1024, all}, "follower": {3, 921, 1024, all}, "small": {3, 256, 256, few}} {
		t.Run(name, func(t *testing.T) {
			cluster, err := process.New(process.Config{Bin: bin, Dir: t.TempDir(), Nodes: c.nodes, Args: []string{
				fmt.Sprintf("--memory=%dMiB", c.budget),
			}})
			must(t, err)
			t.Cleanup(cluster.Close)
			must(t, cluster.StartAll())
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must(t, cluster.WaitReady(ctx))
			leader, err := cluster.Leader(ctx, 1)
			must(t, err)
			entry := cluster.Nodes[(slices.Index(cluster.Nodes, leader)+1)%c.nodes]
			js, err := jetstream.New(connect(t, entry))
			must(t, err)
			for _, name := range []string{"flood", "quiet"} {
				_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, MaxBytes: 256 << 20})
				must(t, err)
			}
			for _, f := range c.floods {
				t.Run(fmt.Sprintf("%d bytes, %d connections, reply %v", f.size, f.connections, f.reply), func(t *testing.T) {
					f.run(t, entry, js)
					for _, n := range cluster.Nodes {
						checkNode(t, n, c.limit)
						if t.Failed() {
							t.Logf("%s logged:\n%s", n.ID, n.Log(3000))
						}
					}
				})
			}
		})
	}
}

func connect(t *testing.T, n *process.Node) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(n.Client, nats.NoReconnect(), nats.Timeout(time.Minute))
	must(t, err)
	t.Cleanup(nc.Close)
	return nc
}

// run publishes as fast as the node reads, while js publishes synchronously to another stream.
func (f flood) run(t *testing.T, n *process.Node, js jetstream.JetStream) {
	t.Helper()
	var sent, stored, rejected, other atomic.Int64
	var report sync.Once
	publishers := make([]func(context.Context), f.connections)
	body := make([]byte, f.size)
	for i := range publishers {
		nc := connect(t, n)
		msg := &nats.Msg{Subject: "flood", Data: body}
		if f.reply {
			msg.Reply = nats.NewInbox() + ".reply"
			sub, err := nc.Subscribe(msg.Reply, func(m *nats.Msg) {
				switch {
				case bytes.Contains(m.Data, []byte(`"err_code":10167`)):
					rejected.Add(1)
				case bytes.Contains(m.Data, []byte("outcome unknown")): // a slow machine took 5 s to commit it
					other.Add(1)
				case bytes.Contains(m.Data, []byte(`"error"`)), len(m.Data) == 0:
					other.Add(1)
					report.Do(func() { t.Errorf("a publisher got %v %s", m.Header, m.Data) })
				default:
					stored.Add(1)
				}
			})
			must(t, err)
			must(t, sub.SetPendingLimits(-1, -1))
		}
		publishers[i] = func(ctx context.Context) {
			for ctx.Err() == nil && nc.PublishMsg(msg) == nil {
				sent.Add(1)
			}
			if err := nc.FlushTimeout(time.Minute); err != nil {
				t.Errorf("a publisher's connection: %v", err)
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), floodFor)
	defer cancel()
	var wg sync.WaitGroup
	for _, publish := range publishers {
		wg.Go(func() { publish(ctx) })
	}
	served, longest := publishQuietly(ctx, t, js)
	wg.Wait()
	end, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	err := process.Until(end, func() error {
		if missing := sent.Load() - stored.Load() - rejected.Load() - other.Load(); f.reply && missing > 0 {
			return fmt.Errorf("%d publishes got no reply", missing)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	t.Logf("sent %d, stored %d, rejected %d, other errors %d; the other client: %d publishes, longest %v",
		sent.Load(), stored.Load(), rejected.Load(), other.Load(), served, longest.Round(time.Millisecond))
}

func publishQuietly(ctx context.Context, t *testing.T, js jetstream.JetStream) (served int, longest time.Duration) {
	t.Helper()
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		began := time.Now()
		_, err := js.Publish(call, "quiet", nil)
		cancel()
		if err != nil {
			t.Errorf("the other client: %v", err)
			break
		}
		served, longest = served+1, max(longest, time.Since(began))
	}
	return served, longest
}

func checkNode(t *testing.T, n *process.Node, limitMiB int) {
	t.Helper()
	if !n.Running() {
		t.Fatalf("%s has exited:\n%s", n.ID, n.Log(4000))
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	must(t, err)
	kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	must(t, err)
	t.Logf("%s: peak resident memory %d MiB", n.ID, kib>>10)
	if kib>>10 > limitMiB {
		t.Errorf("%s used more than %d MiB", n.ID, limitMiB)
	}
	metrics, err := n.Get(t.Context(), "/metrics")
	must(t, err)
	if !bytes.Contains(metrics, []byte("holdfast_hub_client_losses_total 0\n")) {
		t.Errorf("%s lost its client connection:\n%s", n.ID, n.Log(4000))
	}
}
