package node

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/nodetest"
)

func TestABusyPortOfTheNATSFileLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	var lc net.ListenConfig
	busy, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	for _, key := range []string{"listen", "http"} {
		c := nodetest.Config(t)
		c.NATSConfig = filepath.Join(t.TempDir(), "nats.conf")
		if key == "listen" {
			c.Listen = ""
		}
		if err := os.WriteFile(c.NATSConfig, []byte(key+": "+busy.Addr().String()), 0o600); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
		_, err := Start(ctx, c)
		cancel()
		got := nodetest.ConfigError(t, err)
		if got.Setting != "--nats-config" || !strings.HasPrefix(got.Problem, `"`+key+`": `+busy.Addr().String()) {
			t.Errorf("%s: %+v", key, got)
		}
		if _, err := os.Stat(c.DataDir); err == nil {
			t.Errorf("%s: the data directory was created", key)
		}
	}
}

func TestTransferOnOneNodeNamesTheCause(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	n := startNode(t, func(c *Config) { c.SegmentSize, c.DiskBallast = 2<<20, 0 })
	for to, want := range map[string]string{"": "n1 is the only voter", "n9": "no node n9", "n1": `"leader": "n1"`} {
		status, body := ask(t, n, http.MethodPost, "/transfer?group=1&to="+to)
		if !strings.Contains(body, want) || (status == http.StatusOK) != (to == "n1") {
			t.Errorf("to %q: %d %s; want %s", to, status, body, want)
		}
	}
}

func TestHealthSaysHowManyOfTwoNodesVote(t *testing.T) {
	t.Parallel()
	small := func(c *Config) { c.SegmentSize, c.DiskBallast = 2<<20, 0 }
	first := startNode(t, small)
	startNode(t, func(c *Config) { small(c); c.NodeID, c.Join = "n2", []string{first.peers.Gossip().Addr().String()} })
	task.Every(t.Context(), 10*time.Millisecond, func() bool { return !strings.Contains(strings.Join(first.Health().Notes, " "), "voters:") })
	if h := first.Health(); !h.OK || !strings.Contains(strings.Join(h.Notes, " "), "1 of 2 nodes; no voter may fail") {
		t.Errorf("%+v", h)
	}
}
