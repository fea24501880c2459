package attach

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/internal/ledger"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// freezeLeader stops the leader's process. It may have passed its lease check for a delivery that it has not written
// yet, and writes that copy when it resumes; see the delivery limits in docs/reference/guarantees.md.
func freezeLeader(l *ledger.Ledger, pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return err
	}
	_, err := syscall.Wait4(pid, nil, syscall.WUNTRACED, nil)
	l.AllowLateCopies()
	return err
}

// outlast applies a fault and waits until 100 messages that were published after it have been received.
func outlast(t *testing.T, l *ledger.Ledger, name string, fault func() error) {
	t.Helper()
	began := time.Now()
	check(t, fault())
	var records []ledger.Record
	want := l.Acked() + 100
	poll.For(t, name+": the clients resume", func() bool {
		records = l.Records(time.Time{})
		return len(records) > want && len(records[want].Deliveries) > 0
	})
	publisher, _ := ledger.LongestPause(records, began, time.Now(), func(r *ledger.Record) time.Time { return r.Stored })
	worker, _ := ledger.LongestPause(records, began, records[want].Delivered, func(r *ledger.Record) time.Time { return r.Delivered })
	t.Logf("%s: the publisher paused for %v, the worker for %v", name, publisher.Round(time.Millisecond), worker.Round(time.Millisecond))
	if worker > beforeHeartbeatCheck {
		t.Errorf("%s: nothing woke the worker", name)
	}
}

// The clients are connected to a server that no node knows, because a client of a frozen server notices nothing.
func TestLoadOutlastsKilledAndFrozenProcesses(t *testing.T) {
	if !soak {
		t.Skip("builds and runs six processes; set SOAK=1")
	}
	dir := t.TempDir()
	holdfast, err := process.Build(t.Context(), "../..", dir)
	check(t, err)
	natsServer := filepath.Join(dir, "natsserver")
	if out, err := exec.Command("go", "build", "-o", natsServer, "../bench/natsserver").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	theirs := external.Prepare(t, external.Config{
		Kind: external.JetStreamOff, Size: 3, Certificate: trusted, Edit: unadvertised,
	})
	children := make(map[string]*process.Child) // by leafnode address
	start := func(s *external.Server) error {
		child, err := process.StartChild(s.File+".log", nil, natsServer, s.File)
		if err == nil {
			children[s.Leaf] = child
			t.Cleanup(func() { _ = child.Kill() })
		}
		return err
	}
	for _, s := range theirs.Servers {
		check(t, start(s))
	}
	ours := processtest.NewWithDefaults(t, process.Config{Bin: holdfast, Dir: dir, Nodes: 3, Args: []string{
		"--nats-leaf-url", theirs.LeafURL(theirs.Servers[0].Leaf) + "," + theirs.LeafURL(theirs.Servers[1].Leaf),
		"--log-format", "json",
	}})
	for _, n := range ours.Nodes {
		n.Env = []string{"SSL_CERT_FILE=" + theirs.CAFile}
	}
	check(t, processtest.Boot(t.Context(), ours))

	nc, err := nats.Connect(theirs.ClientURL(theirs.Servers[2]))
	check(t, err)
	defer nc.Close()
	js := open(t, nc, "")
	stream, consumer := workQueue(t, js, "S", "s")
	l := ledger.New(ledger.Config{Subject: "s", Every: 5 * time.Millisecond, Timeout: 250 * time.Millisecond})
	worker, err := consumer.Consume(l.Work)
	check(t, err)
	defer worker.Stop()
	stop := l.Start(t.Context(), ledger.Through(js))
	outlast(t, l, "start", func() error { return nil })

	leader := func() *process.Node {
		check(t, ours.WaitReady(bounded(t)))
		n, err := ours.Leader(bounded(t), 1)
		check(t, err)
		return n
	}
	n := leader()
	outlast(t, l, "leader killed", n.Kill)
	outlast(t, l, "node restarted", n.Start)
	n = leader()
	outlast(t, l, "leader frozen", func() error { return freezeLeader(l, n.PID()) })
	outlast(t, l, "node thawed", func() error { return syscall.Kill(n.PID(), syscall.SIGCONT) })
	s := uplinkOf(t, leader(), theirs)
	outlast(t, l, "leader's server killed", children[s.Leaf].Kill)
	outlast(t, l, "server restarted", func() error {
		check(t, start(s))
		awaitRouted(t, theirs, s, nc)
		return nil
	})
	frozen := children[uplinkOf(t, leader(), theirs).Leaf]
	outlast(t, l, "leader's server frozen", func() error { return frozen.Signal(syscall.SIGSTOP) })
	outlast(t, l, "server thawed", func() error { return frozen.Signal(syscall.SIGCONT) })
	outlast(t, l, "leader stopped", leader().Stop)

	check(t, stop())
	poll.Until(t, func() error { // deliveries that were lost return after the ack wait
		info, err := stream.Info(bounded(t))
		if err == nil && info.State.Msgs > 0 {
			err = fmt.Errorf("%d messages are left", info.State.Msgs)
		}
		return err
	})
	check(t, l.CheckDeliveries().Err())
}

// uplinkOf returns the server that a node is attached to.
func uplinkOf(t *testing.T, n *process.Node, theirs *external.Cluster) *external.Server {
	t.Helper()
	var line struct{ Server string }
	for text := range strings.Lines(n.Log(1 << 20)) {
		if strings.Contains(text, `"uplink is up"`) {
			check(t, json.Unmarshal([]byte(text), &line))
		}
	}
	i := slices.IndexFunc(theirs.Servers, func(s *external.Server) bool { return s.Leaf == line.Server })
	if i < 0 {
		t.Fatalf("%s is attached to %q", n.ID, line.Server)
	}
	return theirs.Servers[i]
}

// awaitRouted waits until a request on a restarted server reaches a client of another.
func awaitRouted(t *testing.T, theirs *external.Cluster, s *external.Server, other *nats.Conn) {
	t.Helper()
	_, err := other.Subscribe("ping", func(m *nats.Msg) { _ = m.Respond(nil) })
	check(t, err)
	poll.Until(t, func() error {
		nc, err := nats.Connect(theirs.ClientURL(s))
		if err == nil {
			defer nc.Close()
			_, err = nc.Request("ping", nil, time.Second)
		}
		return err
	})
}
