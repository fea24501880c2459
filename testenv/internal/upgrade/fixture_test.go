package upgrade

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	nodebackup "github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/storage/seglog"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

func TestDataOfEveryReleaseOpensWhole(t *testing.T) {
	manifests, err := filepath.Glob("testdata/*.json")
	must(t, err)
	if len(manifests) == 0 {
		t.Fatal("testdata holds no fixture")
	}
	bin := buildCurrent(t)
	for _, path := range manifests {
		base := strings.TrimSuffix(path, ".json")
		t.Run(filepath.Base(base), func(t *testing.T) {
			t.Parallel()
			checkFixture(t, base, bin)
		})
	}
}

// checkFixture checks the data directory of a fixture, those that are restored from its backup and its continuous archive, and
// its stream archive. With bin, it also restores the queues of the backup one by one.
func checkFixture(t *testing.T, base, bin string) {
	text, err := os.ReadFile(base + ".json")
	must(t, err)
	var want manifest
	must(t, json.Unmarshal(text, &want))

	t.Run("directory", func(t *testing.T) {
		t.Parallel()
		n := startNode(t, &want, unpack(t, base+".tar.gz"))
		if want.Verified != nil { // a backup leaves them out
			if got := readVerified(t, n.Config().AdminListen); !slices.Equal(got, want.Verified) {
				t.Errorf("the verifications are %q, want %q", got, want.Verified)
			}
		}
		checkNode(t, &want, n)
	})
	if want.Archived != "" {
		t.Run("stream archive", func(t *testing.T) {
			t.Parallel()
			archive, err := os.ReadFile(base + ".stream")
			must(t, err)
			checkStreamArchive(t, &want, archive)
		})
	}
	if !want.Backup {
		return
	}
	path := unpackBackup(t, base)
	restore := func(t *testing.T, path string) *testenv.Node {
		backup, err := os.Open(path)
		must(t, err)
		defer backup.Close()
		dir := t.TempDir()
		_, err = nodebackup.Restore(bounded(t), backup, dir, want.NodeID, nodebackup.RestoreOptions{KeepSequences: true})
		must(t, err)
		return startNode(t, &want, dir)
	}
	t.Run("backup", func(t *testing.T) {
		t.Parallel()
		checkNode(t, &want, restore(t, path))
	})
	if want.Continuous {
		t.Run("continuous archive", func(t *testing.T) {
			t.Parallel()
			exported := filepath.Join(t.TempDir(), "backup")
			runCommand(t, buildCurrent(t), "archive", "export", unpack(t, base+".archive.tar.gz"), exported)
			checkNode(t, &want, restore(t, exported))
		})
	}
	if bin == "" {
		return
	}
	t.Run("queues", func(t *testing.T) {
		t.Parallel()
		n, want := restore(t, path), want
		want.RaisedGroups = 0 // a restored queue may be in any group
		want.Holds = slices.Clone(want.Holds)
		for i := range want.Holds {
			want.Holds[i].HeldUntil = time.Time{} // resuming a restored queue lifts its holds
		}
		restoreQueues(t, n, &want, bin, path)
		checkNode(t, &want, n)
	})
}

// checkNode compares a node of the current build with a manifest, uses it, and restarts it.
func checkNode(t *testing.T, want *manifest, n *testenv.Node) {
	js := connect(t, n.URL(), nats.NoReconnect())
	checkData(t, want, js)
	if want.RaisedGroups > 0 {
		checkRaisedGroups(t, n, want.RaisedGroups)
	}
	written := readStreams(t, js)
	must(t, n.Restart(bounded(t)))
	compareStreams(t, "after a restart", written, readStreams(t, connect(t, n.URL(), nats.NoReconnect())))
}

// checkData compares all streams with a manifest, and continues their consumers and jobs.
func checkData(t *testing.T, want *manifest, js jetstream.JetStream) {
	compareStreams(t, "after opening", want.Streams, readStreams(t, js))
	checkDuplicates(t, js, want.Streams)
	for key, messages := range want.Unacked {
		streamName, name, _ := strings.Cut(key, "/")
		c, err := js.Consumer(bounded(t), streamName, name)
		must(t, err)
		drain(t, js, c, messages)
	}
	want.check(t, js)
	checkWrites(t, js, want.Streams)
	if want.Mirrors {
		checkMirrors(t, js)
	}
}

var verifiedMetric = regexp.MustCompile(`(?m)^holdfast_verify_last_complete_timestamp_seconds\S+ [1-9].*$`)

// readVerified returns a line of the metrics for each group that has been verified.
func readVerified(t *testing.T, admin string) []string {
	metrics, err := harness.Request(bounded(t), http.MethodGet, "http://"+admin+"/metrics")
	must(t, err)
	return verifiedMetric.FindAllString(string(metrics), -1)
}

// checkRaisedGroups expects the queue that was moved to an added group to be there.
func checkRaisedGroups(t *testing.T, n *testenv.Node, group int) {
	report, err := harness.Request(bounded(t), http.MethodGet, "http://"+n.Config().AdminListen+"/jsz?streams=1&raft=1")
	must(t, err)
	found := regexp.MustCompile(`(?s)"name": ?"journals1".*?"stream_raft_group": ?"(\d+)"`).FindSubmatch(report)
	if len(found) < 2 || string(found[1]) != strconv.Itoa(group) {
		t.Errorf("the moved queue is not in group %d: %.1000q", group, found)
	}
}

// startNode starts a node with the default settings on free ports.
func startNode(t *testing.T, m *manifest, dir string) *testenv.Node {
	cfg := node.DefaultConfig()
	cfg.NodeID, cfg.Groups, cfg.DataDir, cfg.DiskBallast = m.NodeID, m.Groups, dir, 0
	cfg.SegmentSize, cfg.Copies = seglog.DefaultSegmentSize, m.Copies
	ports := &testenv.Ports{}
	for _, addr := range []*string{&cfg.Listen, &cfg.RaftListen, &cfg.SerfListen, &cfg.RouteListen, &cfg.AdminListen} {
		var err error
		*addr, err = ports.Address()
		must(t, err)
	}
	n, err := testenv.NewNode(cfg, ports)
	must(t, err)
	must(t, n.Start(bounded(t)))
	t.Cleanup(func() { must(t, n.Stop(context.Background())) })
	must(t, n.WaitReady(bounded(t)))
	return n
}

func compareStreams(t *testing.T, when string, want, got map[string]stream) {
	t.Helper()
	if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
		t.Fatalf("streams %s (-want +got):\n%s", when, diff)
	}
}

// checkDuplicates publishes every stored message id again.
func checkDuplicates(t *testing.T, js jetstream.JetStream, streams map[string]stream) {
	ctx := bounded(t)
	for _, s := range streams {
		for _, m := range s.Messages {
			id := m.Header.Get(jetstream.MsgIDHeader)
			if id == "" {
				continue
			}
			ack, err := js.Publish(ctx, m.Subject, nil, jetstream.WithMsgID(id))
			must(t, err)
			if !ack.Duplicate || ack.Sequence != m.Sequence {
				t.Errorf("publishing id %s again: %+v, want a duplicate of sequence %d", id, ack, m.Sequence)
			}
		}
	}
}

// drain checks that a consumer delivers exactly its unacknowledged messages and continues their delivery counts.
func drain(t *testing.T, js jetstream.JetStream, c jetstream.Consumer, messages []unacked) {
	ctx := bounded(t)
	want, got := map[uint64]uint64{}, map[uint64]uint64{}
	for _, u := range messages {
		want[u.Sequence] = u.Deliveries + 1
		if u.Reply != "" && c.CachedInfo().Config.AckWait == century {
			nak(t, js, u.Reply) // an ack subject issued by the release still works
		}
	}
	for range messages { // one at a time, so that no short ack wait expires meanwhile
		m := fetch(t, c, 1)[0]
		meta, err := m.Metadata()
		must(t, err)
		got[meta.Sequence.Stream] = meta.NumDelivered
		must(t, m.DoubleAck(ctx))
	}
	info, err := c.Info(ctx)
	must(t, err)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("consumer %s, delivery count by sequence (-want +got):\n%s", info.Name, diff)
	}
	if info.NumPending != 0 || info.NumAckPending != 0 {
		t.Errorf("consumer %s has %d undelivered and %d unacknowledged messages left, want none",
			info.Name, info.NumPending, info.NumAckPending)
	}
}

// checkWrites appends to every plain stream and creates a new one, which must not inherit the data of a deleted stream.
func checkWrites(t *testing.T, js jetstream.JetStream, streams map[string]stream) {
	ctx := bounded(t)
	_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "NEW", Subjects: []string{"deleted"}})
	must(t, err)
	for name, s := range readStreams(t, js) {
		if !isPlainStream(s.Config) {
			continue
		}
		if s.Config.Retention == jetstream.WorkQueuePolicy && len(s.Messages) != 0 {
			t.Errorf("work queue %s holds %d messages after all were acknowledged", name, len(s.Messages))
		}
		subject := strings.NewReplacer("*", "new", ">", "new").Replace(s.Config.Subjects[0])
		ack, err := js.Publish(ctx, subject, []byte("written after the upgrade"))
		must(t, err)
		if want := streams[name].State.LastSeq + 1; ack.Stream != name || ack.Sequence != want {
			t.Errorf("publishing to %s: %+v, want sequence %d of %s", subject, ack, want, name)
		}
	}
}
