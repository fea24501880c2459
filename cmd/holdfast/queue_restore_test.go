package main

import (
	"bytes"
	"encoding/base64"
	"encoding/gob"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// restoreTest is a node on which the queue SHOP is backed up and restored.
type restoreTest struct {
	queueTest
	shop  shopClient
	admin string
	flags []string
}

func startRestoreTest(t *testing.T, natsConfig string) restoreTest {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	q, n := startQueueNode(t, natsConfig)
	return restoreTest{queueTest: q, shop: shopClient{newBackupClient(t.Context(), t, q.url)}, admin: n.AdminURL()}
}

func (r restoreTest) backUp() string {
	file := filepath.Join(r.t.TempDir(), "jobs.backup")
	wantRun(r.t, shell.ExitOK, append([]string{"backup", file, "--admin", r.admin}, r.flags...))
	return file
}

func (r restoreTest) restore(code int, args string, texts ...string) {
	r.t.Helper()
	wantRun(r.t, code, append(strings.Fields("queue restore SHOP --no-skip-ended "+args+" --admin "+r.admin), r.flags...), texts...)
}

// wantStored checks how many streams have any row on the node.
func (r restoreTest) wantStored(streams int) {
	r.t.Helper()
	backup := value(archive.NewReader(bytes.NewReader(value(os.ReadFile(r.backUp()))(r.t))))(r.t)
	r.must(backup.ReadGroup(func(_, _ []byte) error { return nil }))
	stored := map[record.StreamID]bool{}
	r.must(backup.ReadAll(func(key, _ []byte) error {
		if id, _ := storage.ClassifyRow(key); key[0] != 'B' { // the due row of a deleted stream stays until it is due
			stored[id] = true
		}
		return nil
	}))
	delete(stored, 0)
	if len(stored) != streams || backup.Manifest.Streams != uint64(streams) {
		r.t.Fatalf("%d streams are listed and %v have rows, want %d", backup.Manifest.Streams, stored, streams)
	}
}

// beforeCommit returns the test with a proxy before its node. That passes the first commit to f, which may change it and
// reports whether the reply is lost.
func (r restoreTest) beforeCommit(f func(*move.RestoreStep) (lost bool)) restoreTest {
	proxy := httputil.NewSingleHostReverseProxy(value(url.Parse(r.admin))(r.t))
	var seen atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path != "/restore-queue" {
			proxy.ServeHTTP(w, req)
			return
		}
		var step move.RestoreStep
		var body bytes.Buffer
		r.must(gob.NewDecoder(req.Body).Decode(&step))
		if step.Commit && !seen.Swap(true) && f(&step) {
			defer w.WriteHeader(http.StatusBadGateway)
			w = httptest.NewRecorder()
		}
		r.must(gob.NewEncoder(&body).Encode(&step))
		req.Body, req.ContentLength = io.NopCloser(&body), int64(body.Len())
		proxy.ServeHTTP(w, req)
	}))
	r.t.Cleanup(server.Close)
	r.admin = server.URL
	return r
}

func TestQueueRestoreKeepsAllStateInAClusterThatUsesTheSameIDs(t *testing.T) {
	t.Parallel()
	source, r := startRestoreTest(t, ""), startRestoreTest(t, "")
	source.shop.start()
	source.shop.holdTenant()
	source.shop.send("shop.talk", "", `"seq":`, jsapi.HdrJobID, "talk")
	lines := base64.StdEncoding.EncodeToString([]byte(`{"lines":[{"topic":"token","value":"Hello"}]}`))
	source.shop.send(source.shop.take("workers", "talk", ""), "+ACK", "", "X-Holdfast-Output", lines)
	file := source.backUp()
	r.want(shell.ExitOK, "add OTHER")
	r.shop.send("other.task", "mine", `"seq":1`)

	r.restore(shell.ExitOK, file+" --dry-run --json", `"dead_letters": 2`, `"consumers": 2`, `"restored": false`)
	r.wantStored(3)
	r.restore(shell.ExitOK, file, `Restored queue "SHOP"`, "holdfast queue resume SHOP")
	r.want(shell.ExitOK, "edit SHOP --max-msgs 1000")

	// A restored queue can be restored again, here from a pipe.
	piped := shell.Env{Stdin: bytes.NewReader(value(os.ReadFile(r.backUp()))(t)), Stdout: io.Discard}
	r.want(shell.ExitOK, "rm SHOP --force --permanent")
	if code, stderr := runPiped(t, piped, "queue", "restore", "SHOP", "-", "--no-skip-ended", "--admin", r.admin); code != shell.ExitOK {
		t.Fatal(stderr)
	}
	for _, consumer := range []string{"workers", "labels"} {
		r.shop.send("$JS.API.CONSUMER.INFO.SHOP."+consumer, "", `"paused":true`)
	}
	r.shop.call("INFO", `{"seq":2}`, `"state":"done"`)
	r.shop.call("INFO", `{"id":"leg"}`, `"state":"cancelled"`)
	r.shop.wantHold()
	r.want(shell.ExitOK, "resume SHOP")
	r.shop.finish()
	r.shop.call("INFO", `{"id":"talk","output_after":0}`, `"Hello"`)
	if seq := testcluster.Publish(t, r.shop.js, "shop.new", "new"); seq < 1e9 {
		t.Errorf("a new job has the sequence %d, which the source may have used", seq)
	}
	r.want(shell.ExitOK, "peek OTHER", "mine")
	r.want(shell.ExitOK, "add LATER")
	r.wantStored(9)
}

func TestQueueRestoreReplacesOnlyAnEmptyQueue(t *testing.T) {
	t.Parallel()
	r := startRestoreTest(t, "")
	r.shop.call("DECLARE", "", `"created":true`)
	r.shop.send("shop.old", "", `"seq":1`)
	r.shop.take("workers", "old", "")
	file := r.backUp()
	r.want(shell.ExitOK, "rm SHOP --force --permanent")
	r.beforeCommit(func(*move.RestoreStep) bool {
		r.shop.call("DECLARE", "", `"created":true`)
		return false
	}).restore(shell.ExitFailed, file, "nothing was restored", "never overwrites", "--replace-empty")
	r.wantStored(3)

	// A job arrives during the copy, and dies. The command says what it waits for.
	late := r.beforeCommit(func(*move.RestoreStep) bool {
		r.shop.send("shop.new", "", `"seq":1`)
		return false
	})
	var younger string
	env := shell.Env{Context: t.Context(), Stdout: io.Discard}
	env.Args = []string{"queue", "restore", "SHOP", file, "--replace-empty", "--no-skip-ended", "--admin", late.admin}
	env.Stderr = writerFunc(func(line []byte) (int, error) {
		t.Logf("%s", line)
		if bytes.Contains(line, []byte("has jobs or schedules")) && younger == "" {
			wantRun(t, shell.ExitOK, []string{"cluster", "status", "--admin", r.admin}, `Restoring "SHOP"`)
			r.wantStored(3)
			younger = r.shop.take("workers", "new", "")
			r.shop.send(younger, "+TERM", "")
		}
		return len(line), nil
	})
	if code := run(&env); code != shell.ExitOK || younger == "" {
		t.Fatalf("exit code %d, after the job %q", code, younger)
	}
	r.shop.send(younger, "+ACK", jsapi.ReplyErrLeaseLost) // it has the sequences of the restored job
	r.want(shell.ExitOK, "peek SHOP", "shop.old")
	r.want(shell.ExitOK, "redrive SHOP", "Moved 1 dead")
	r.want(shell.ExitOK, "peek SHOP", "shop.old", "shop.new")
	r.wantStored(3)
}

func TestQueueRestoreLosesNoJobThatRacesWithTheReplacement(t *testing.T) {
	t.Parallel()
	r := startRestoreTest(t, "")
	r.shop.call("DECLARE", "", `"created":true`)
	file := r.backUp()
	var stop atomic.Bool
	var cancelled atomic.Int64
	var producer sync.WaitGroup
	defer producer.Wait()
	defer stop.Store(true)
	queue := r.shop.stream("SHOP")
	producer.Go(func() {
		for ; !stop.Load(); <-time.After(5 * time.Millisecond) {
			ack, err := r.shop.js.Publish(t.Context(), "shop.task", nil, jetstream.WithRetryAttempts(100))
			if err == nil {
				err = queue.DeleteMsg(t.Context(), ack.Sequence)
			}
			if err != nil {
				t.Errorf("job %+v: %v", ack, err)
				stop.Store(true)
			}
			cancelled.Add(1)
		}
	})
	for range 3 {
		r.restore(shell.ExitOK, file+" --replace-empty")
		before := cancelled.Load()
		poll.For(t, "further jobs", func() bool { return stop.Load() || cancelled.Load() > before+1 })
	}
}

func TestQueueRestoreIsWholeOrLeavesNothing(t *testing.T) {
	t.Parallel()
	r := startRestoreTest(t, "")
	r.shop.call("DECLARE", "", `"created":true`)
	r.shop.send("shop.large", strings.Repeat("x", 900<<10), `"seq":1`)
	file := r.backUp()
	r.want(shell.ExitOK, "rm SHOP --force --permanent")

	intact := value(os.ReadFile(file))(t)
	flipped := bytes.Clone(intact)
	flipped[len(flipped)-20]++
	for _, c := range []struct {
		content []byte
		code    int
		text    string
	}{
		{flipped, shell.ExitCorrupt, "corrupt"},
		{intact[:len(intact)-1], shell.ExitCorrupt, "truncated"},
		{[]byte("plain text"), shell.ExitUsage, "not a Holdfast backup"},
		{smallArchive(t, replication.FeatureLevel+1), shell.ExitUsage, "newer release"},
		{value(os.ReadFile(r.backUp()))(t), shell.ExitFailed, "use an earlier backup"},
	} {
		r.must(os.WriteFile(file+".bad", c.content, 0o600))
		r.restore(c.code, file+".bad", c.text)
	}
	wantRun(t, shell.ExitFailed, []string{"queue", "restore", "SHOP_DEAD", file, "--dry-run", "--admin", r.admin}, `include ["SHOP"]`)

	r.beforeCommit(func(step *move.RestoreStep) bool {
		step.Commit = false
		step.Rows = record.AppendRowChange(nil, record.RowChange{Op: record.RowPut, Key: []byte("!applied")})
		return false
	}).restore(shell.ExitFailed, file, "does not belong to the queue")
	r.beforeCommit(func(*move.RestoreStep) bool {
		r.want(shell.ExitOK, "add RIVAL --subjects shop.large")
		return false
	}).restore(shell.ExitFailed, file, "overlap", "RIVAL")
	r.want(shell.ExitOK, "rm RIVAL --force")
	r.wantStored(0)

	r.beforeCommit(func(*move.RestoreStep) bool { return true }).restore(shell.ExitOK, file, "Starting again", "Restored")
	r.shop.call("INFO", `{"seq":1}`, fmt.Sprint(`"size":`, 900<<10))
	r.wantStored(3)
}

func TestQueueRestoreRespectsAccountsTokensAndQuotas(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	write := func(content string) string {
		path := filepath.Join(t.TempDir(), "file")
		queueTest{t: t}.must(os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	token, readOnly := write(strings.Repeat("a", 32)), write(strings.Repeat("b", 32))
	config := write(`accounts {
		A {jetstream {max_streams: 4, max_file: 1MB}, users: [{user: a, password: a}]}
		B {jetstream: enabled, users: [{user: b, password: b}]}
	}`)
	c := backupCluster(t, testcluster.Options{Configure: func(c *node.Config) {
		c.NATSConfig, c.AdminTokenFile, c.AdminReadOnlyTokenFile = config, token, readOnly
	}}, "n1")
	queueTest{t: t}.must(c.Start(t.Context()))
	r := restoreTest{admin: c.Running("n1").AdminURL(), flags: []string{"--admin-token-file", token}}
	for _, user := range []string{"b", "a"} {
		r.queueTest = queueTest{t, strings.Replace(c.Nodes[0].URL(), "://", "://"+user+":"+user+"@", 1)}
		r.shop = shopClient{newBackupClient(t.Context(), t, r.url)}
		r.shop.call("DECLARE", "", `"created":true`)
		r.shop.send("shop.of_"+user, strings.Repeat("x", 600<<10), `"seq":1`)
	}
	file := r.backUp()
	r.want(shell.ExitOK, "rm SHOP --force --permanent")

	r.restore(shell.ExitUsage, file, `["A" "B"]`, "--account")
	args := file + " --account A"
	startRestoreTest(t, "").restore(shell.ExitFailed, args, `no account "A"`)
	stranger := restoreTest{queueTest: r.queueTest, admin: r.admin}
	stranger.restore(shell.ExitFailed, args, "no valid token")
	stranger.restore(shell.ExitFailed, args+" --admin-token-file "+readOnly, "read-only")

	r.want(shell.ExitOK, "add OTHER")
	r.restore(shell.ExitFailed, args, "maximum number of streams")
	r.shop.send("other.task", strings.Repeat("x", 600<<10), `"seq":1`)
	r.restore(shell.ExitFailed, args, "max_file leaves")
	r.want(shell.ExitOK, "rm OTHER --force --permanent")

	r.shop.call("DECLARE", "", `"created":true`) // its streams do not count twice
	r.restore(shell.ExitOK, args+" --replace-empty")
	r.shop.call("INFO", `{"seq":1}`, "shop.of_a")
	r.shop.send("shop.more", strings.Repeat("x", 600<<10), "resource limits exceeded")
	r.wantStored(6)
}
