package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// emptyArchive returns the backup of a cluster whose clock is ahead by lead, of which an operator has confirmed offset.
func emptyArchive(t *testing.T, cluster string, lead, offset time.Duration) string {
	t.Helper()
	var out bytes.Buffer
	w := value(archive.NewWriter(&out, &archive.Manifest{
		Cluster: cluster, FeatureLevel: 13, Groups: []archive.Position{{}, {Time: time.Now().Add(lead).UnixNano()}},
	}))(t)
	queueTest{t: t}.must(errors.Join(
		w.Row([]byte("clock"), fmt.Appendf(nil, `{"offset":%d}`, offset)), w.EndGroup(), w.EndGroup(), w.Close()))
	return out.String()
}

func TestRotationKeepsTheNewestBackupsOfOtherClusters(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var paths []string
	for year, cluster := range []string{"first", "second", "lost", "lost", "empty", "empty"} {
		name := fmt.Sprintf("holdfast-200%d0101T000000.000Z.backup", year)
		paths = append(paths, writeSettings(t, dir, name, emptyArchive(t, cluster, 0, 0)))
	}
	empty := emptyArchive(t, "empty", 0, 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, empty) }))
	defer server.Close()
	wantRun(t, shell.ExitOK, []string{"backup", dir, "--keep=2", "--admin", server.URL}, "another cluster, "+paths[3])
	for i, want := range []bool{false, true, false, true, false, true} {
		if shell.Exists(paths[i]) != want {
			t.Errorf("%s: want it kept: %t", paths[i], want)
		}
	}
	for _, command := range [][]string{{"restore", dir, "--verify-only"}, {"queue", "restore", "SHOP", dir, "--dry-run"}} {
		wantRun(t, shell.ExitUsage, command, "backups of 3 clusters, so give a file", paths[1], paths[3])
	}
}

func TestRotationContinuesQuietlyAfterARestore(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	for generation := range 3 {
		n := testenv.Start(t, func(c *node.Config) {
			c.NodeID, c.DataDir = "n1", data
			c.AdminListen = "127.0.0.1:0"
		})
		if generation != 1 { // the last cluster must also continue its grandparent
			code, _, stderr := try(t, "backup", dir, "--keep=1", "--admin", value(n.Running())(t).AdminURL())
			if files := value(os.ReadDir(dir))(t); code != shell.ExitOK || len(files) != 1 || strings.Contains(stderr, "Warning") {
				t.Fatalf("exit code %d and the files %v: %s", code, files, stderr)
			}
		}
		file := filepath.Join(t.TempDir(), "backup")
		data = t.TempDir()
		wantRun(t, shell.ExitOK, []string{"backup", file, "--admin", value(n.Running())(t).AdminURL()})
		wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", data, "--node-id", "n1"})
	}
}

func TestRestoreWarnsOfAClockThatIsAhead(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, c := range []struct {
		lead, offset time.Duration
		warns        bool
	}{{-day, 0, false}, {day, 0, true}, {day, day, false}, {2 * day, day, true}} {
		file := writeSettings(t, t.TempDir(), "backup", emptyArchive(t, "c", c.lead, c.offset))
		code, _, stderr := try(t, "restore", file, "--verify-only")
		if code != shell.ExitOK || strings.Contains(stderr, "accept-clock --backwards") != c.warns {
			t.Errorf("%+v: exit code %d: %s", c, code, stderr)
		}
	}
}

func TestABackupIsOverdueUntilOneIsStored(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) {
		if cfg.NodeID != "n3" {
			cfg.BackupInterval = time.Hour
		}
	}})
	fetch := func(method, id, path string) string {
		request := value(http.NewRequestWithContext(t.Context(), method, c.Running(id).AdminURL()+path, http.NoBody))(t)
		response, err := http.DefaultClient.Do(request)
		queueTest{t: t}.must(err)
		defer func() { _ = response.Body.Close() }()
		return string(value(io.ReadAll(response.Body))(t))
	}
	isOverdue := func(id string) bool {
		return !strings.Contains(fetch(http.MethodGet, id, "/metrics"), "holdfast_backup_overdue 0")
	}
	fetch(http.MethodPost, "n1", "/backup?confirm") // as a client whose disk is full
	if !isOverdue("n1") || isOverdue("n3") {
		t.Error("want an overdue backup exactly where an interval is set")
	}
	wantRun(t, shell.ExitOK, []string{"backup", filepath.Join(t.TempDir(), "backup"), "--admin", c.Running("n3").AdminURL()})
	poll.For(t, "the other nodes to learn of the backup", func() bool { return !isOverdue("n1") && !isOverdue("n2") })
}
