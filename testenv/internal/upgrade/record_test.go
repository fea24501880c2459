package upgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// century is used for every window and deadline, so that a fixture does not depend on the date.
const century = 100 * 365 * 24 * time.Hour

// groups is the number of stream groups in a new fixture.
const groups = 2

// TestFreshDirectoryOfReleaseOpens lets each release write a fixture now and checks it like a committed one.
// With RECORD=1 it keeps the fixture in testdata.
func TestFreshDirectoryOfReleaseOpens(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release string) {
		base := filepath.Join(t.TempDir(), "fixture")
		if os.Getenv("RECORD") == "1" {
			base = filepath.Join("testdata", release)
			if _, err := os.Stat(base + ".json"); err == nil {
				t.Fatalf("%s already has a fixture, which must never change; set RELEASE to a new release", release)
			}
		}
		record(t, release, base)
		checkFixture(t, base, "")
	})
}

// record runs the workload twice. A snapshot flushes the first round to Pebble. SIGKILL leaves the second in
// the Raft log only.
func record(t *testing.T, release, base string) {
	bin, level := buildRelease(t, release), levelOf(t, release)
	m, args := manifest{Groups: groups, Backup: level >= jobsLevel}, []string{"--groups", fmt.Sprint(groups)}
	if level >= historyLevel {
		m.Mirrors, m.Archived, m.Copies, args = true, "EVENTS", 3, append(args, "--copies", "3")
	}
	c := newCluster(t, bin, 1, args...)
	n := c.Nodes[0]
	dir := filepath.Join(c.Dir, n.ID)
	w := newWorkload(t)
	var archiver *archiver
	for round := range 2 {
		must(t, n.Start())
		must(t, c.WaitReady(bounded(t)))
		w.js = connect(t, n.Client, nats.NoReconnect())
		if level >= asksLevel && round == 1 { // the first round is in the archive's bases, and the second in its log
			m.Continuous, archiver = true, startArchiver(t, bin, n.Admin)
		}
		if level >= tenantsLevel && round == 1 {
			m.Rewinds = writeRewinds(t, w.js, level, "rewinds", bin, n.Admin)
		}
		if level >= outputLevel && round == 1 { // the snapshot's low disk space would remove the output of ended jobs
			m.Outputs = w.writeOutputs(level, bin, n.Admin)
		}
		w.run(level, round)
		m.add(t, w.js, level, fmt.Sprint(round))
		if level >= historyLevel && round == 0 {
			runCommand(t, bin, "cluster", "move", "--all", "--from", "1", "--to", "2", "--admin", n.Admin)
		}
		if round == 0 {
			must(t, n.Stop())
			snapshot(t, n, dir)
		}
	}
	if level >= journalLevel {
		m.RaisedGroups = groups + 1
		runCommand(t, bin, "cluster", "groups", fmt.Sprint(m.RaisedGroups), "--admin", n.Admin)
		runCommand(t, bin, "cluster", "move", "journals1", "--to", fmt.Sprint(m.RaisedGroups), "--admin", n.Admin)
		if os.Getenv("RECORD") == "1" {
			writeWithPython(t, release, level, w.js)
		}
	}
	if level >= tenantsLevel {
		runCommand(t, bin, "cluster", "verify", "--admin", n.Admin)
		m.Verified = readVerified(t, n.Admin)
	}
	m.NodeID, m.Streams = n.ID, readStreams(t, w.js)
	m.Unacked = w.unacked(m.Streams)
	if m.Archived != "" {
		must(t, os.WriteFile(base+".stream", backUpStream(t, w.js, m.Archived), 0o644))
	}
	if m.Continuous {
		archiver.stop(t)
		pack(t, archiver.place, base+".archive.tar.gz")
	}
	must(t, n.Kill())

	pack(t, dir, base+".tar.gz")
	if m.Backup { // only now, because a backup flushes the log to Pebble
		must(t, n.Start())
		must(t, c.WaitReady(bounded(t)))
		backup := filepath.Join(t.TempDir(), "backup")
		runCommand(t, bin, "backup", backup, "--admin", n.Admin)
		packBackup(t, backup, base)
		must(t, n.Kill())
	}
	text, err := json.MarshalIndent(m, "", "\t")
	must(t, err)
	must(t, os.WriteFile(base+".json", append(text, '\n'), 0o644))
}

// An archiver is a process that writes a continuous archive into a directory.
type archiver struct {
	child *process.Child
	place string
}

// startArchiver returns once the archive has its bases.
func startArchiver(t *testing.T, bin, admin string) *archiver {
	place := t.TempDir()
	child, err := process.StartChild(filepath.Join(t.TempDir(), "log"), nil, bin, "archive", "run", place, "--admin", admin)
	must(t, err)
	t.Cleanup(func() { _ = child.Kill() }) // it has usually exited
	poll.Within(t, patience, "the archive is up to date", func() bool { return strings.Contains(child.Tail(4000), "up to date") })
	return &archiver{child, place}
}

// stop returns after the last segment.
func (a *archiver) stop(t *testing.T) {
	must(t, a.child.Signal(syscall.SIGTERM))
	poll.Within(t, patience, "the archiver exits", func() bool { return !a.child.Running() })
	if code := a.child.ExitCode(); code != 0 {
		t.Fatalf("the archiver has exited with code %d:\n%s", code, a.child.Tail(4000))
	}
}

func runCommand(t *testing.T, bin string, args ...string) {
	t.Helper()
	run(t, exec.CommandContext(bounded(t), bin, args...))
}

// snapshot runs a stopped node until every group has taken a snapshot. A node that believes its disk is low on
// space takes them after seconds instead of minutes.
func snapshot(t *testing.T, n *process.Node, dir string) {
	pointers, err := filepath.Glob(filepath.Join(dir, "groups", "*", "state", "POINTER"))
	must(t, err)
	if len(pointers) != 1+groups {
		t.Fatalf("snapshot pointers: %v, want one per group", pointers)
	}
	before := map[string][]byte{}
	for _, path := range pointers {
		before[path], err = os.ReadFile(path)
		must(t, err)
	}
	n.Env = []string{fmt.Sprint("HOLDFAST_DISK_MIN_FREE=", 1<<50)}
	must(t, n.Start())
	poll.Until(t, func() error {
		for path, old := range before {
			if now, err := os.ReadFile(path); err != nil || bytes.Equal(now, old) {
				return errors.Join(err, fmt.Errorf("no snapshot in %s", path))
			}
		}
		return nil
	})
	must(t, n.Stop())
	n.Env = nil
}

// A workload fills a node and remembers what its consumers received and acknowledged.
type workload struct {
	t         *testing.T
	js        jetstream.JetStream
	acked     map[string][]uint64 // by "stream/consumer"
	delivered map[string]map[uint64]unacked
}

func newWorkload(t *testing.T) *workload {
	return &workload{t: t, acked: map[string][]uint64{}, delivered: map[string]map[uint64]unacked{}}
}

// run fills the streams that are not job queues, with the features of a level.
func (w *workload) run(level, round int) {
	t, ctx := w.t, bounded(w.t)

	// Limits retention: headers, ids, binary and empty payloads, gaps, and a configuration update.
	events := w.stream(jetstream.StreamConfig{
		Name: "EVENTS", Subjects: []string{"events.>"}, Description: fmt.Sprint("révision ", round),
		MaxAge: century, Duplicates: century, Metadata: map[string]string{"owner": "billing"},
	})
	var last uint64
	for i := range 12 {
		m := nats.NewMsg([]string{"events.eu.paid", "events.us.paid", "events.eu.refund"}[i%3])
		m.Data = fmt.Appendf(nil, `{"round":%d,"event":%d}`, round, i)
		m.Header["Trace"] = []string{"first", fmt.Sprint("zweiter größer ", i)}
		m.Header.Set(jetstream.MsgIDHeader, fmt.Sprintf("event-%d-%d", round, i))
		switch i {
		case 3:
			m.Data = nil
		case 4:
			m.Data, m.Header = bytes.Repeat([]byte{0, 0xff, '\r', '\n', byte(round)}, 200), nil
		}
		last = w.publish(m)
	}
	for _, seq := range []uint64{last - 11, last - 5, last - 4} {
		must(t, events.DeleteMsg(ctx, seq))
	}
	w.work(events, jetstream.ConsumerConfig{Durable: "audit", AckWait: century}, 7)
	w.work(events, jetstream.ConsumerConfig{Durable: "eu", AckWait: century, FilterSubject: "events.eu.>"}, 4)
	w.work(events, jetstream.ConsumerConfig{Durable: "idle"}, 0)

	// A work queue: acknowledged messages are removed.
	jobs := w.stream(jetstream.StreamConfig{
		Name: "JOBS", Subjects: []string{"jobs.*"}, Retention: jetstream.WorkQueuePolicy, Duplicates: century,
	})
	for i := range 16 {
		m := nats.NewMsg([]string{"jobs.mail", "jobs.video"}[i%2])
		m.Data = fmt.Appendf(nil, "job %d of round %d", i, round)
		m.Header.Set(jetstream.MsgIDHeader, fmt.Sprintf("job-%d-%d", round, i))
		w.publish(m)
	}
	w.work(jobs, jetstream.ConsumerConfig{Durable: "mail", FilterSubject: "jobs.mail", AckWait: century, MaxDeliver: 9}, 6)
	if round == 1 { // these ack waits expire while the node is down
		w.work(jobs, jetstream.ConsumerConfig{Durable: "video", FilterSubject: "jobs.video", AckWait: 2 * time.Second}, 6)
	}

	// Messages removed by limits and by a purge.
	latest := w.stream(jetstream.StreamConfig{
		Name: "LATEST", Subjects: []string{"latest.*"}, MaxMsgsPerSubject: 2, MaxMsgs: 7,
	})
	for i := range 12 {
		w.publish(&nats.Msg{Subject: fmt.Sprint("latest.", i%(4-round)), Data: fmt.Append(nil, round, i)})
	}
	must(t, latest.Purge(ctx, jetstream.WithPurgeSubject(fmt.Sprint("latest.", round))))

	// Each round deletes a stream and a consumer, and leaves an empty stream.
	w.stream(jetstream.StreamConfig{Name: "DELETED", Subjects: []string{"deleted"}})
	w.publish(&nats.Msg{Subject: "deleted", Data: []byte("gone")})
	must(t, w.js.DeleteStream(ctx, "DELETED"))
	w.work(events, jetstream.ConsumerConfig{Durable: "deleted"}, 0)
	must(t, events.DeleteConsumer(ctx, "deleted"))
	w.stream(jetstream.StreamConfig{Name: fmt.Sprint("EMPTY", round), Subjects: []string{fmt.Sprint("empty.", round)}})

	if level >= jobsLevel {
		w.writeTTLs()
	}
	if level >= historyLevel {
		w.writeMirrors(round)
	}
}

// writeOutputs creates three output sets. A backup flushes the first to Pebble, the second is restored from that backup,
// and the third stays in the Raft log.
func (w *workload) writeOutputs(level int, bin, admin string) []outputSet {
	flushed, restored := writeOutput(w.t, w.js, "flushedoutput"), writeOutput(w.t, w.js, "restoredoutput")
	queue{w.t, w.js, restored.Name}.replaceFromBackup(level, bin, admin)
	return []outputSet{flushed, restored, writeOutput(w.t, w.js, "output")}
}

// writeTTLs stores a message with a timer.
func (w *workload) writeTTLs() {
	w.stream(jetstream.StreamConfig{Name: "TTL", Subjects: []string{"ttl"}, AllowMsgTTL: true})
	w.publish(&nats.Msg{Subject: "ttl", Header: nats.Header{jetstream.MsgTTLHeader: {century.String()}}})
}

func (w *workload) stream(cfg jetstream.StreamConfig) jetstream.Stream {
	s, err := w.js.CreateOrUpdateStream(bounded(w.t), cfg)
	must(w.t, err)
	return s
}

func (w *workload) publish(m *nats.Msg) uint64 {
	ack, err := w.js.PublishMsg(bounded(w.t), m)
	must(w.t, err)
	return ack.Sequence
}

// work fetches n messages, has the second redelivered, and acknowledges every other one. The confirmed acks
// come last, so that all deliveries are stored.
func (w *workload) work(s jetstream.Stream, cfg jetstream.ConsumerConfig, n int) {
	t, ctx := w.t, bounded(w.t)
	c, err := s.CreateOrUpdateConsumer(ctx, cfg)
	must(t, err)
	if n == 0 {
		return
	}
	key := c.CachedInfo().Stream + "/" + cfg.Durable
	if w.delivered[key] == nil {
		w.delivered[key] = map[uint64]unacked{}
	}
	messages := fetch(t, c, n)
	nak(t, w.js, messages[1].Reply())
	messages[1] = fetch(t, c, 1)[0]
	for i, m := range messages {
		meta, err := m.Metadata()
		must(t, err)
		seq := meta.Sequence.Stream
		w.delivered[key][seq] = unacked{seq, meta.NumDelivered, m.Reply()}
		if i%2 == 0 {
			must(t, m.DoubleAck(ctx))
			w.acked[key] = append(w.acked[key], seq)
		}
	}
}

// unacked derives from the client's own records what each consumer must still deliver.
func (w *workload) unacked(streams map[string]stream) map[string][]unacked {
	out := map[string][]unacked{}
	for streamName, s := range streams {
		if isJobQueue(s.Config) {
			continue
		}
		for name, c := range s.Consumers {
			key := streamName + "/" + name
			prefix := strings.TrimSuffix(c.Config.FilterSubject, ">")
			for _, m := range s.Messages {
				if strings.HasPrefix(m.Subject, prefix) && !slices.Contains(w.acked[key], m.Sequence) {
					u := w.delivered[key][m.Sequence]
					u.Sequence = m.Sequence
					out[key] = append(out[key], u)
				}
			}
		}
	}
	return out
}
