package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// wantRun runs a command line and checks its exit code, and that its output has the texts.
func wantRun(t *testing.T, code int, args []string, texts ...string) (stdout string) {
	t.Helper()
	got, stdout, stderr := try(t, args...)
	if got != code || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(stdout+stderr, s) }) {
		t.Fatalf("%v: exit code %d, want %d and %q:\n%s%s", args, got, code, texts, stdout, stderr)
	}
	return stdout
}

// backupCluster describes stopped nodes with two stream groups.
func backupCluster(t *testing.T, options testcluster.Options, ids ...string) *testcluster.Cluster {
	t.Helper()
	configure := options.Configure
	options.Configure = func(c *node.Config) {
		c.Groups, c.SegmentSize, c.Membership.Stable = 2, 1<<20, 100*time.Millisecond
		c.SerfListen = cmp.Or(c.SerfListen, "127.0.0.1:0") // as on the command line, also with --peers
		if configure != nil {
			configure(c)
		}
	}
	return testcluster.New(t, options, ids...)
}

// followerOf returns the admin address of a node that leads no stream group; three nodes with two groups have one.
func followerOf(t *testing.T, c *testcluster.Cluster) string {
	t.Helper()
	for _, n := range c.Nodes {
		var groups []replication.Status
		queueTest{t: t}.must(c.Admin(n.ID(), http.MethodGet, "/raft", &groups))
		if !slices.ContainsFunc(groups[1:], func(g replication.Status) bool { return g.Role == replication.RoleLeader }) {
			return c.Running(n.ID()).AdminURL()
		}
	}
	t.Fatal("every node leads a stream group")
	return ""
}

func TestBackupUnderLoadRestoresIntoNewClusters(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	q, file := queueTest{t: t}, filepath.Join(t.TempDir(), "jobs.backup")
	source := backupCluster(t, testcluster.Options{}, "n1", "n2", "n3")
	q.must(source.Start(ctx))
	client := newBackupClient(ctx, t, source.Nodes[0].URL())
	client.addJobs()
	client.addHistory()
	load, stopLoad := client.startLoad()
	args := []string{"backup", file, "--json", "--admin", followerOf(t, source)}
	acked := load.Acked()
	var result struct {
		archive.Manifest
		File  string
		Bytes int64
	}
	q.must(json.Unmarshal([]byte(wantRun(t, shell.ExitOK, args, "Backing up: 100%")), &result))
	stopLoad()
	if info, err := os.Stat(file); err != nil || info.Size() != result.Bytes || info.Mode().Perm() != 0o600 {
		t.Fatalf("the file: %v, %v; the result: %+v", info, err, result)
	}
	wantRun(t, shell.ExitUsage, args, "exists")
	q.must(source.Stop(ctx))

	for name, ids := range map[string][]string{"one node": {"c"}, "peers": {"a", "b", "c"}, "gossip": {"a", "b", "c"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			q, dir := queueTest{t: t}, t.TempDir()
			// The restored node has the highest ID, so that an empty one is in charge of any bootstrap.
			data := filepath.Join(dir, "c")
			wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", data, "--node-id", "c"}, "Restoring: 100%", "--groups 2")
			wantRun(t, shell.ExitOK, []string{"check", data})
			cluster := backupCluster(t, testcluster.Options{Dir: dir, Gossip: name == "gossip"}, ids...)
			restored := cluster.Nodes[len(ids)-1]
			if name == "gossip" { // with --peers, the empty nodes start first
				q.must(restored.Start(ctx))
				checkWaitsForVoters(ctx, t, restored)
			}
			q.must(cluster.Start(ctx))
			for _, id := range ids {
				who, _, err := replication.ReadIdentity(storage.DefaultFS(), filepath.Join(dir, id))
				if first, _, _ := replication.ReadIdentity(storage.DefaultFS(), data); err != nil ||
					who.Cluster != first.Cluster || who.Cluster == result.Cluster {
					t.Errorf("%s is of cluster %s (%v); restored as %s from %s", id, who.Cluster, err, first.Cluster, result.Cluster)
				}
			}
			q.must(restored.Stop(ctx)) // the others must have the data and the votes
			if len(ids) == 1 {
				q.must(restored.Start(ctx))
			}
			q.must(cluster.WaitReady(ctx))
			client := newBackupClient(ctx, t, cluster.Nodes[0].URL())
			client.checkJobs()
			client.checkHistory()
			client.checkLoad(load, acked)
		})
	}
}

// checkWaitsForVoters checks that the only running node of a restored cluster of three stores nothing.
func checkWaitsForVoters(ctx context.Context, t *testing.T, n *testenv.Node) {
	t.Helper()
	q := queueTest{t: t}
	running, err := n.Running()
	q.must(err)
	poll.Until(t, func() error {
		why := strings.Join(running.Readiness(), "; ")
		if !strings.Contains(why, "1 of 3 voters") || strings.Contains(why, "no leader") || strings.Contains(why, "clients wait") {
			return errors.New("readiness: " + why)
		}
		return nil
	})
	if _, err := newBackupClient(ctx, t, n.URL()).js.Conn().RequestWithContext(ctx, "jobs.a", nil); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("a publish before the other voters have joined: %v", err)
	}
}

// smallArchive returns an archive with one stream group, whose rows have these keys.
func smallArchive(t *testing.T, level int, keys ...string) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := archive.NewWriter(&out, &archive.Manifest{
		FeatureLevel: level, RowFormat: storage.FormatVersion, Groups: make([]archive.Position, 2),
	})
	err = errors.Join(err, w.EndGroup())
	for _, key := range keys {
		err = errors.Join(err, w.Row([]byte(key), []byte("value")))
	}
	queueTest{t: t}.must(errors.Join(err, w.EndGroup(), w.Close()))
	return out.Bytes()
}

func TestRestoreRejectsBadInputAndChangesNothing(t *testing.T) {
	t.Parallel()
	good := smallArchive(t, 1, "M1", "M2")
	flipped, newer := slices.Clone(good), slices.Clone(good)
	flipped[len(good)-16] ^= 1
	newer[7]++
	for name, c := range map[string]struct {
		file []byte
		code int
		text string
	}{
		"empty":         {nil, shell.ExitCorrupt, "truncated"},
		"truncated":     {good[:len(good)-1], shell.ExitCorrupt, "truncated"},
		"corrupt":       {flipped, shell.ExitCorrupt, "checksum mismatch"},
		"another file":  {[]byte("hello, world"), shell.ExitUsage, "not a Holdfast backup"},
		"newer format":  {newer, shell.ExitUsage, "format version 2"},
		"newer level":   {smallArchive(t, replication.FeatureLevel+1), shell.ExitUsage, "feature level"},
		"unsorted rows": {smallArchive(t, 1, "M2", "M1"), shell.ExitFailed, "nothing was restored"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file, parent := writeSettings(t, t.TempDir(), "backup", string(c.file)), t.TempDir()
			for _, dir := range []string{parent, filepath.Join(parent, "new")} {
				wantRun(t, c.code, []string{"restore", file, "--node-id", "a", "--data-dir", dir}, c.text)
				if entries, err := os.ReadDir(parent); err != nil || len(entries) > 0 {
					t.Errorf("left behind: %v, %v", entries, err)
				}
			}
		})
	}
	dir := t.TempDir()
	file := writeSettings(t, dir, "backup", string(good))
	args := []string{"restore", file, "--node-id", "a", "--data-dir", dir}
	wantRun(t, shell.ExitUsage, args, "is not empty")
	wantRun(t, shell.ExitUsage, append(args, "--node-id", "a/b"), "not a valid node ID")
	wantRun(t, shell.ExitOK, append(args, "--verify-only"), "is intact")
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("the directory has changed: %v, %v", entries, err)
	}
	writeSettings(t, dir, "RESTORING", "")
	wantRun(t, shell.ExitUsage, args, "interrupted")
	n, err := testenv.NewNode(node.Config{DataDir: dir}, testenv.NewPorts(t))
	queueTest{t: t}.must(err)
	if err := errors.Join(n.Start(t.Context()), n.Stop(t.Context())); err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("a node on an unfinished restore: %v", err)
	}
}

func TestAFailedBackupLeavesNoFile(t *testing.T) {
	t.Parallel()
	good := smallArchive(t, 1, "M1")
	for text, reply := range map[string]http.HandlerFunc{
		"does not offer backups": http.NotFound,
		"ended after":            func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(good[:len(good)-8]) },
		"checksum mismatch": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(bytes.Replace(good, []byte("value"), []byte("other"), 1))
		},
		"there is no leader": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, `{"error":"there is no leader"}`)
		},
		"sent nothing": func(w http.ResponseWriter, r *http.Request) {
			_, _ = w.Write(good[:20])
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		},
	} {
		server, dir, timeout := httptest.NewServer(reply), t.TempDir(), "1m"
		if text == "sent nothing" {
			timeout = "100ms"
		}
		code, _, stderr := try(t, "backup", filepath.Join(dir, "backup"), "--admin", server.URL, "--timeout", timeout)
		server.Close()
		if entries, _ := os.ReadDir(dir); code == shell.ExitOK || !strings.Contains(stderr, text) || len(entries) > 0 {
			t.Errorf("%s: exit code %d, files %v: %s", text, code, entries, stderr)
		}
	}
}
