package attach

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// load publishes numbered messages without a pause, and consumes them with a default worker.
type load struct {
	mu                sync.Mutex
	acked             map[int]bool
	received          map[int]bool
	confirmed         map[uint64]bool // by stream sequence
	again             []uint64        // delivered after their ack was confirmed
	delayed           map[uint64]bool // a frozen leader may still send one copy of these
	lastAck, lastJob  time.Time
	ackGap, workerGap time.Duration
}

func (l *load) publish(ctx context.Context, js jetstream.JetStream) {
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	for i := 0; ctx.Err() == nil; <-pace.C {
		attempt, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
		_, err := js.Publish(attempt, "s", []byte(strconv.Itoa(i)), jetstream.WithMsgID(strconv.Itoa(i)))
		cancel()
		if err == nil {
			l.mu.Lock()
			l.acked[i], l.ackGap, l.lastAck = true, max(l.ackGap, time.Since(l.lastAck)), time.Now()
			l.mu.Unlock()
			i++
		}
	}
}

func (l *load) handle(m jetstream.Msg) {
	i, _ := strconv.Atoi(string(m.Data()))
	meta, _ := m.Metadata()
	seq := meta.Sequence.Stream
	l.mu.Lock()
	switch {
	case !l.confirmed[seq]:
	case l.delayed[seq]:
		delete(l.delayed, seq)
	default:
		l.again = append(l.again, seq)
	}
	l.received[i], l.workerGap, l.lastJob = true, max(l.workerGap, time.Since(l.lastJob)), time.Now()
	l.mu.Unlock()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if m.DoubleAck(ctx) == nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.confirmed[seq] = true
		}
	}()
}

// freezeLeader stops the leader's process. It may have passed its lease check for a delivery that it has not written
// yet, and writes that copy when it resumes; see the delivery limits in docs/guarantees.md.
func (l *load) freezeLeader(pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return err
	}
	if _, err := syscall.Wait4(pid, nil, syscall.WUNTRACED, nil); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delayed = make(map[uint64]bool)
	for i := range len(l.acked) + 1 { // one publish may be in flight
		if !l.received[i] {
			l.delayed[uint64(i+1)] = true
		}
	}
	return nil
}

// outlast applies a fault and waits until 100 messages that were published after it have been received.
func (l *load) outlast(t *testing.T, name string, fault func() error) {
	t.Helper()
	l.mu.Lock()
	l.ackGap, l.workerGap = 0, 0
	l.mu.Unlock()
	check(t, fault())
	l.mu.Lock()
	want := len(l.acked) + 100
	l.mu.Unlock()
	poll.Until(t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !l.received[want] {
			return fmt.Errorf("%s: the clients did not resume", name)
		}
		t.Logf("%s: the publisher paused for %v, the worker for %v", name,
			l.ackGap.Round(time.Millisecond), l.workerGap.Round(time.Millisecond))
		if l.workerGap > beforeHeartbeatCheck {
			t.Errorf("%s: nothing woke the worker", name)
		}
		return nil
	})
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
	ours, err := process.New(process.Config{Bin: holdfast, Dir: dir, Nodes: 3, Args: []string{
		"--nats-leaf-url", theirs.LeafURL(theirs.Servers[0].Leaf) + "," + theirs.LeafURL(theirs.Servers[1].Leaf),
		"--log-format", "json",
	}})
	check(t, err)
	for _, n := range ours.Nodes {
		n.Env = []string{"SSL_CERT_FILE=" + theirs.CAFile}
	}
	t.Cleanup(func() {
		ours.Close()
		for _, n := range ours.Nodes {
			if t.Failed() {
				t.Logf("log of %s:\n%s", n.ID, n.Log(6000))
			}
		}
	})
	check(t, ours.StartAll())
	check(t, ours.WaitReady(bounded(t)))

	nc, err := nats.Connect(theirs.ClientURL(theirs.Servers[2]))
	check(t, err)
	defer nc.Close()
	js := open(t, nc, "")
	stream, consumer := workQueue(t, js, "S", "s")
	l := &load{
		acked: map[int]bool{}, received: map[int]bool{}, confirmed: map[uint64]bool{}, lastAck: time.Now(), lastJob: time.Now(),
	}
	worker, err := consumer.Consume(l.handle)
	check(t, err)
	defer worker.Stop()
	publishing, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() { l.publish(publishing, js) })
	l.outlast(t, "start", func() error { return nil })

	leader := func() *process.Node {
		check(t, ours.WaitReady(bounded(t)))
		n, err := ours.Leader(bounded(t), 1)
		check(t, err)
		return n
	}
	n := leader()
	l.outlast(t, "leader killed", n.Kill)
	l.outlast(t, "node restarted", n.Start)
	n = leader()
	l.outlast(t, "leader frozen", func() error { return l.freezeLeader(n.PID()) })
	l.outlast(t, "node thawed", func() error { return syscall.Kill(n.PID(), syscall.SIGCONT) })
	s := uplinkOf(t, leader(), theirs)
	l.outlast(t, "leader's server killed", children[s.Leaf].Kill)
	l.outlast(t, "server restarted", func() error {
		check(t, start(s))
		awaitRouted(t, theirs, s, nc)
		return nil
	})
	frozen := children[uplinkOf(t, leader(), theirs).Leaf]
	l.outlast(t, "leader's server frozen", func() error { return frozen.Signal(syscall.SIGSTOP) })
	l.outlast(t, "server thawed", func() error { return frozen.Signal(syscall.SIGCONT) })
	l.outlast(t, "leader stopped", leader().Stop)

	stop()
	wg.Wait()
	poll.Until(t, func() error { // deliveries that were lost return after the ack wait
		info, err := stream.Info(bounded(t))
		if err == nil && info.State.Msgs > 0 {
			err = fmt.Errorf("%d messages are left", info.State.Msgs)
		}
		return err
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.acked {
		if !l.received[i] {
			t.Errorf("message %d was acknowledged and lost", i)
		}
	}
	if len(l.again) > 0 {
		t.Errorf("delivered again after a confirmed ack: %v", l.again)
	}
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
