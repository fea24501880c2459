package node

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestSecurityBackupNeedsATokenWhereClientsAuthenticate(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"users":        "authorization { user: a, password: b }",
		"no_auth_user": "accounts { A { users: [{user: a, password: b}] }, B { users: [{user: c, password: d}] } }\nno_auth_user: a",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "nats.conf")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			open := startNode(t, func(c *Config) { c.NATSConfig, c.AdminTokenFile = file, "" })
			for _, path := range []string{
				"/restore-queue", "/remove?node=n2", "/leave", "/transfer", "/groups", "/move", "/accept-clock", "/recover",
			} {
				if status, _ := ask(t, open, "POST", path); status != http.StatusForbidden {
					t.Errorf("%s without a token: status %d", path, status)
				}
			}
			if status, _ := ask(t, open, "GET", "/members"); status != http.StatusOK {
				t.Errorf("/members without a token: status %d", status)
			}
			if status, body := ask(t, open, "POST", "/backup"); status != http.StatusForbidden || !strings.Contains(body, config.TokenFlag) {
				t.Errorf("a node without a token: %d %q", status, body)
			}
			guarded := startNode(t, func(c *Config) { c.NATSConfig = file })
			if status, _ := ask(t, guarded, "POST", "/backup", "Authorization", ""); status != http.StatusUnauthorized {
				t.Errorf("a request without the token: %d", status)
			}
			if status, body := ask(t, guarded, "POST", "/backup"); status != http.StatusOK || backup.Check(strings.NewReader(body)) != nil {
				t.Errorf("a request with the token: %d %q", status, body)
			}
		})
	}
}

// shrinkingDisk reports a settable amount of free space.
type shrinkingDisk struct {
	vfs.FS
	free atomic.Uint64
}

func (d *shrinkingDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load(), TotalBytes: 1 << 40}, nil
}

func TestAStalledBackupDoesNotHarmTheNode(t *testing.T) {
	t.Parallel()
	disk := &shrinkingDisk{FS: vfs.Default}
	disk.free.Store(1 << 40)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var js jetstream.JetStream
	dir := t.TempDir()
	start := func(snapshotAge time.Duration) *Node {
		n := startNode(t, func(c *Config) {
			c.DataDir, c.FS, c.DiskMinFree, c.DiskBallast = dir, disk, 1<<30, 0
			c.Retention = replication.DefaultRetention()
			c.Retention.SnapshotAge = snapshotAge
		})
		nc, err := nats.Connect(n.ClientURL(), nats.NoReconnect())
		must(err)
		t.Cleanup(nc.Close)
		js, err = jetstream.New(nc)
		must(err)
		return n
	}
	// Each snapshot adds tables, and many of them would start a compaction, whose inputs a backup keeps too.
	n := start(time.Hour)
	_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S"})
	must(err)
	incompressible := make([]byte, 256<<10)
	_, _ = rand.Read(incompressible) // never fails
	publish := func() {
		_, err := js.Publish(ctx, "S", incompressible)
		must(err)
	}
	for range 128 { // more than the sockets buffer
		publish()
	}
	must(n.Stop(ctx))
	n = start(time.Second) // the interval at which a low disk is compacted
	stream, err := js.Stream(ctx, "S")
	must(err)
	checkpoints := func() int {
		found, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "groups", "*", "state", "out-*"))
		return len(found)
	}
	stall := func() (body io.ReadCloser) {
		poll.Until(t, func() bool { // until the previous backup has ended
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.AdminURL()+"/backup", http.NoBody)
			must(err)
			req.Header.Set("Authorization", "Bearer "+testToken)
			resp, err := http.DefaultClient.Do(req)
			must(err)
			body = resp.Body
			t.Cleanup(func() { resp.Body.Close() })
			return resp.StatusCode == http.StatusOK
		})
		if checkpoints() == 0 {
			t.Fatal("the backup holds no checkpoint")
		}
		return body
	}

	body := stall()
	publish()
	if status, text := ask(t, n, "POST", "/backup"); status != http.StatusConflict {
		t.Errorf("a second backup: %d %.100q", status, text)
	}
	must(body.Close())
	poll.Until(t, func() bool { return checkpoints() == 0 })

	setFree := func(bytes int64) {
		disk.free.Store(uint64(bytes))
		n.disk.Poll()
	}
	body = stall()
	setFree(1 << 29)
	poll.Until(t, n.disk.Short) // the holder has checked the disk since
	if err := backup.Check(body); err != nil {
		t.Errorf("a backup that keeps no deleted data while the disk fills: %v", err)
	}
	poll.Until(t, func() bool { return checkpoints() == 0 })

	setFree(1 << 40)
	body = stall()
	must(stream.Purge(ctx))
	setFree(1 << 29)
	poll.Until(t, func() bool { return checkpoints() == 0 })
	if err := backup.Check(body); !errors.Is(err, archive.ErrAborted) || !strings.Contains(err.Error(), "out of space") {
		t.Errorf("a backup that keeps deleted data while the disk fills: %v", err)
	}

	setFree(1 << 40)
	for range 128 {
		publish()
	}
	body = stall()
	must(n.Stop(ctx))
	if err := backup.Check(body); err == nil || checkpoints() != 0 {
		t.Errorf("after a shutdown: %v, and %d checkpoints", err, checkpoints())
	}
}
