package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// testArchiver is "holdfast archive run" with a directory, in the test's process.
type testArchiver struct {
	t    *testing.T
	stop func() // returns after the last segment

	mu  sync.Mutex
	log bytes.Buffer
}

func startArchiver(t *testing.T, place, admin string, flags ...string) *testArchiver {
	a, signals, code := &testArchiver{t: t}, make(chan os.Signal, 1), make(chan int)
	env := shell.Env{Context: context.Background(), Signals: signals, Stdout: io.Discard, Stderr: a}
	env.Args = append([]string{"archive", "run", place, "--admin", admin, "--interval", "50ms"}, flags...)
	go func() { code <- run(&env) }()
	a.stop = sync.OnceFunc(func() {
		signals <- syscall.SIGTERM
		if got := <-code; got != shell.ExitOK {
			t.Errorf("the archiver has exited with code %d", got)
		}
	})
	t.Cleanup(a.stop)
	return a
}

func (a *testArchiver) Write(line []byte) (int, error) {
	a.t.Logf("archiver: %s", line)
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.Write(line)
}

// await waits until the log matches a pattern, and returns the last group of the match.
func (a *testArchiver) await(pattern string) string {
	a.t.Helper()
	var match []string
	poll.For(a.t, pattern, func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		match = regexp.MustCompile("(?s)" + pattern).FindStringSubmatch(a.log.String())
		return match != nil
	})
	return match[len(match)-1]
}

// wantExport runs an export, and returns its file, which must exist only after a success.
func wantExport(t *testing.T, code int, place, flags string, texts ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "jobs.backup")
	wantRun(t, code, append([]string{"archive", "export", place, file}, strings.Fields(flags)...), texts...)
	if left := value(os.ReadDir(filepath.Dir(file)))(t); (code == shell.ExitOK) != (len(left) == 1) || len(left) > 1 {
		t.Fatalf("the export has left %v", left)
	}
	return file
}

// restoreShop starts a new cluster from a backup.
func restoreShop(t *testing.T, file string, groups int) shopClient {
	dir := t.TempDir()
	wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", filepath.Join(dir, "a"), "--node-id", "a"})
	restored := backupCluster(t, testcluster.Options{Dir: dir, Configure: func(c *node.Config) { c.Groups = groups }}, "a")
	queueTest{t: t}.must(restored.Start(t.Context()))
	return shopClient{newBackupClient(t.Context(), t, restored.Nodes[0].URL())}
}

// replayedHashes returns the index and the hash of each group at the end of an archive.
func replayedHashes(t *testing.T, place string) (hashes []string) {
	catalogs := value(chain.New(value(objectstore.Open(t.Context(), place))(t)).Catalogs(t.Context(), ""))(t)
	plan := value(catalogs[0].PlanLatest(t.Context()))(t)
	queueTest{t: t}.must(plan.Replay(t.Context(), t.TempDir(), func(_, _ int64) {}, func(states map[uint32]*storage.Store) error {
		for group, state := range states {
			h := value(state.StateHash(t.Context()))(t)
			hashes = append(hashes, fmt.Sprintf("%d/%d/%x", group, h.Index, h.Sum))
		}
		return nil
	}))
	return slices.Sorted(slices.Values(hashes))
}

// With RECORD_ARCHIVE=NAME, this test keeps its archive as a sample.
func TestAnArchiveReplaysToTheHashesOfTheCluster(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	q, place := queueTest{t: t}, t.TempDir()
	source := backupCluster(t, testcluster.Options{}, "n1")
	q.must(source.Start(t.Context()))
	admin, shop := source.Nodes[0].Config().AdminListen, shopClient{newBackupClient(t.Context(), t, source.Nodes[0].URL())}
	shop.start()
	archiver := startArchiver(t, place, value(source.Ports.Address())(t)+","+admin, "--listen", "127.0.0.1:0")
	archiver.await("no answer.*up to date")
	for route, want := range map[string]string{"/healthz": "ok", "/metrics": "\nholdfast_archive_age_seconds "} {
		resp, err := http.Get(archiver.await(`on (http://\S+)`) + route)
		q.must(err)
		if body := value(io.ReadAll(resp.Body))(t); resp.Body.Close() != nil || !bytes.Contains(body, []byte(want)) {
			t.Errorf("%s: %s", route, body)
		}
	}
	wantRun(t, shell.ExitOK, []string{"cluster", "groups", "3", "--admin", admin})
	poll.For(t, "a move to the new group", func() bool {
		code, _, _ := try(t, "cluster", "move", "SHOP", "--to", "3", "--admin", admin)
		return code == shell.ExitOK
	})
	shop.holdTenant()
	wantRun(t, shell.ExitOK, []string{"cluster", "verify", "--admin", admin}) // it adds entries of its own

	poll.Until(t, func() error { // the cluster may still be cleaning up after the move
		archiver.stop()
		var groups []struct {
			Group, Index uint64
			Sum          string
		}
		q.must(source.Admin("n1", http.MethodGet, "/hash", &groups))
		var want []string
		for _, g := range groups {
			want = append(want, fmt.Sprintf("%d/%d/%s", g.Group, g.Index, g.Sum))
		}
		if got := replayedHashes(t, place); !slices.Equal(got, want) {
			archiver = startArchiver(t, place, admin)
			archiver.await("Continuing.*up to date")
			return fmt.Errorf("replayed %q, and the cluster has %q", got, want)
		}
		return nil
	})
	q.must(source.Stop(t.Context()))
	if name := os.Getenv("RECORD_ARCHIVE"); name != "" {
		q.must(os.CopyFS(filepath.Join("testdata", "archives", name), os.DirFS(place)))
	}
	wantRun(t, shell.ExitOK, []string{"archive", "status", place}, "Restorable")
	shop = restoreShop(t, wantExport(t, shell.ExitOK, place, "", "Replaying: 100%", "confirmed before"), 2)
	shop.wantHold()
	shop.finish()
}

// sampleHashes has the group, the index and the hash of all rows at the end of each sample, as its release has computed them.
var sampleHashes = map[string][]string{
	"0.8.0": {
		"0/32/5bda74b3ed332a2b87a424312d7ddea0c306fe424e93e229f40de3ee0f492dac",
		"1/39/f253064638e116f8dec9ea6e160f36adc73ef95c28c51f72a2d22d460fa29db8",
		"2/1/3e165d5eeb8e21521415917c9d7b8782d60e3700b5961fc4686986b06bab001d",
		"3/11/e5ba18126df2c8b453703e25954d81c8b16462cbc883452a01b5a743212153b3",
	},
	"0.8.0-67732b96": {
		"0/35/94ab2227f4bf2161dfdf8807a72b450dc0d214bfdf5e86403fabe9ee210cfca4",
		"1/40/8035cef18a64aa79304f77aadca341c27d0cf4971166173cf5980f9e7ef3315b",
		"2/5/80601d014c4aecd0a39a77fc62dcd12e9064de2987f9ef685149329c045474c8",
		"3/12/c67c8108d5c49594accd9fb8b447f57222b0c00afc7a386348c68af895d12a2f",
	},
	"0.9.0": {
		"0/42/b053386051566ea7f18919a53f62c2f7ac0298886c48ca92aa98a8c775ed4906",
		"1/40/78eec628bf05f0becf9044badb6c2a517815686df46316a8864560b2a6b7d891",
		"2/5/772a851c072265051017f94bff218de6b8548d445b314c03c3042d4b011dd98d",
		"3/12/b18d1d1c461358bfaf65beefccdab505cf9ed04c5774c8727fcde408f879799d",
	},
}

func TestTheSampleArchiveOfEachReleaseRestores(t *testing.T) {
	t.Parallel()
	for _, sample := range value(os.ReadDir("testdata/archives"))(t) {
		place := filepath.Join("testdata", "archives", sample.Name())
		if got, want := replayedHashes(t, place), sampleHashes[sample.Name()]; !slices.Equal(got, want) {
			t.Errorf("%s replays to %q, and sampleHashes has %q", place, got, want)
		}
		shop := restoreShop(t, wantExport(t, shell.ExitOK, place, "", "3 streams"), 2)
		shop.call("INFO", `{"seq":1}`, `"waiting_for":["labels"]`)
		shop.call("SIGNAL", `{"seq":3,"name":"printed"}`, `"state":"ready"`)
		shop.take("labels", "label", "dHdv")
		shop.call("INFO", `{"id":"chat"}`, `"unread":{"turns":1}`)
		shop.call("SIGNAL", `{"id":"chat","name":"go"}`, `"data":"dHdv"`)
		chat := shop.take("workers", "chat", "")
		shop.send(chat, "+READ 1", "\tgreeted\n")
		shop.send(chat, `+AWAIT {"waits":[{"name":"turn","topics":["turns"]}]}`, `"value":"b25l"`)
		shop.call("LIST", `{"state":"schedule"}`, `-02-29T08:00:00Z"],"name":"digest"`)
	}
}

func TestAnExportOfACorruptArchiveFailsAndNamesTheObject(t *testing.T) {
	t.Parallel()
	samples := value(filepath.Glob("testdata/archives/*"))(t)
	copySample := func() (place string, bases, segments []string) {
		place = t.TempDir()
		queueTest{t: t}.must(os.CopyFS(place, os.DirFS(samples[0])))
		return place, value(filepath.Glob(place + "/*/v1/base/*"))(t), value(filepath.Glob(place + "/*/v1/log/*"))(t)
	}
	for _, fault := range []struct {
		text   string
		change func(name, other string) error
	}{
		{"is missing", func(name, _ string) error { return os.Remove(name) }},
		{"is corrupt", func(name, _ string) error { return os.Truncate(name, 0) }},
		{"is corrupt", func(name, _ string) error { return os.Truncate(name, 40) }},
		{"is corrupt", func(name, other string) error { return os.WriteFile(name, value(os.ReadFile(other))(t), 0o600) }},
		{"is corrupt", func(name, _ string) error {
			data := value(os.ReadFile(name))(t)
			data[len(data)/2]++
			return os.WriteFile(name, data, 0o600)
		}},
	} {
		place, bases, _ := copySample()
		queueTest{t: t}.must(fault.change(bases[1], bases[0]))
		wantExport(t, shell.ExitCorrupt, place, "", filepath.Base(bases[1]), fault.text)
		place, _, segments := copySample()
		queueTest{t: t}.must(fault.change(segments[1], segments[0]))
		wantExport(t, shell.ExitCorrupt, place, "", strings.Split(filepath.Base(segments[1]), "-")[1], fault.text)
	}

	place, bases, _ := copySample()
	folder := filepath.Join(bases[0], "..", "..", "..")
	queueTest{t: t}.must(os.CopyFS(filepath.Join(place, "later", "v2"), os.DirFS(filepath.Join(folder, "v1"))))
	wantExport(t, shell.ExitUsage, place, "", "later", "--cluster")
	wantExport(t, shell.ExitUsage, place, "--cluster later", "newer release")
	wantExport(t, shell.ExitUsage, place, "--cluster typo", "no cluster")
	wantExport(t, shell.ExitOK, place, "--json --cluster "+filepath.Base(folder), `"created"`)
	wantExport(t, shell.ExitFailed, samples[0], "--at 2020-01-01T00:00:00Z", "before the start")
	wantExport(t, shell.ExitUsage, samples[0], "--at=", "not a time")
	wantExport(t, shell.ExitFailed, t.TempDir(), "", "no archive")
	wantExport(t, shell.ExitUsage, filepath.Join(place, "typo"), "", "create or mount")

	place, bases, _ = copySample()
	queueTest{t: t}.must(os.RemoveAll(filepath.Dir(bases[0])))
	wantRun(t, shell.ExitFailed, []string{"archive", "status", place}, "no restorable moment")
	wantRun(t, shell.ExitUsage, []string{"archive", "run", place, "--keep", "7"}, "has no unit")
}

func TestARolledBackDiskBreaksTheArchivedLog(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	q, place, older := queueTest{t: t}, t.TempDir(), t.TempDir()
	start := func(dir string) (*testcluster.Cluster, shopClient, string) {
		c := backupCluster(t, testcluster.Options{Dir: dir, Configure: func(c *node.Config) { c.Groups = 1 }}, "n1")
		q.must(c.Start(t.Context()))
		return c, shopClient{newBackupClient(t.Context(), t, c.Nodes[0].URL())}, c.Nodes[0].Config().AdminListen
	}
	c, shop, _ := start(t.TempDir())
	shop.call("DECLARE", "", `"created":true`)
	q.must(c.Stop(t.Context()))
	q.must(os.CopyFS(older, os.DirFS(c.Dir)))

	// Both histories have the same terms, and the second is longer.
	for i, dir := range []string{c.Dir, older} {
		c, shop, admin := start(dir)
		for range 1 + 10*i {
			shop.send(fmt.Sprint("shop.history", i), "", `"seq":`)
		}
		archiver := startArchiver(t, place, admin)
		archiver.await([]string{"up to date", "group 1 does not continue[^\n]*differs from the archived one.*up to date"}[i])
		archiver.stop()
		q.must(c.Stop(t.Context()))
	}
	restoreShop(t, wantExport(t, shell.ExitOK, place, "", "11 messages"), 1).call("INFO", `{"seq":1}`, "shop.history1")
}

func TestAnArchiverNeedsTheFullTokenAndReadsGroupsThroughAnyNode(t *testing.T) {
	t.Parallel()
	dir, place := t.TempDir(), t.TempDir()
	token := writeSettings(t, dir, "token", strings.Repeat("a", 32))
	readOnly := writeSettings(t, dir, "read-only", strings.Repeat("b", 32))
	c := newPlacedTest(t, testcluster.Options{Configure: func(c *node.Config) {
		c.AdminTokenFile, c.AdminReadOnlyTokenFile = token, readOnly
	}}, "n1", "n2", "n3", "n4")
	c.must(c.Start(c.ctx))
	admin := c.admin("n4")
	poll.For(t, "a node that lacks one of the four stream groups", func() bool {
		return len(value(filepath.Glob(filepath.Join(c.Dir, "n4", "groups", "*")))(t)) == 1+3
	})
	client := c.client("n1")
	client.addJobs()
	code, _, text := try(t, "archive", "run", place, "--admin", admin, "--admin-token-file", readOnly)
	if code != shell.ExitUsage || !strings.Contains(text, "read-only") {
		t.Errorf("with the read-only token, the exit code is %d: %s", code, text)
	}
	archiver := startArchiver(t, place, admin, "--admin-token-file", token)
	archiver.await("up to date")
	load, stopLoad := client.startLoad()
	stopLoad()
	archiver.stop()
	var status struct {
		Clusters []struct{ Restorable []chain.Range }
	}
	c.must(json.Unmarshal([]byte(wantRun(t, shell.ExitOK, []string{"archive", "status", place, "--json"})), &status))
	if len(status.Clusters) != 1 || len(status.Clusters[0].Restorable) == 0 {
		t.Fatalf("the status is %+v", status)
	}
	restored := restoreShop(t, wantExport(t, shell.ExitOK, place, ""), 4)
	restored.checkJobs()
	restored.checkLoad(load, load.Acked())
}
