package node

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestAddressesTakeBareHostsAndSchemes(t *testing.T) {
	t.Parallel()
	c := valid()
	c.ClusterSecret = NewClusterSecret()
	c.Listen, c.AdminListen, c.RaftListen, c.RouteListen = "NATS://0.0.0.0", "::1", "tcp://a", "nats://a:1/"
	c.RaftAdvertise, c.RouteAdvertise, c.Peers = "out", "2", []string{"n1=out", " n2 = tcp://b:3 "}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	e := c.expanded()
	got := strings.Join(append([]string{
		e.Listen, e.AdminListen, e.RaftListen, e.RouteListen, e.RaftAdvertise, e.RouteAdvertise,
	}, e.Peers...), " ")
	if want := "0.0.0.0:4222 [::1]:8222 a:7222 a:1 out:7222 a:2 n1=out:7222 n2=b:3"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, seed := range []string{"${SEED}:7223", "10.0.0.256:7223", "nats://a:4222", "http://a"} {
		c := valid()
		c.Join = []string{seed}
		if got := refusal(t, c.Validate()); got.Setting != "--join" || !strings.Contains(got.Cure, ":7223") {
			t.Errorf("%s: %+v", seed, got)
		}
	}
}

func TestABusyPortOfTheNATSFileLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	var lc net.ListenConfig
	busy, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	for _, key := range []string{"listen", "http"} {
		c := claimable(t)
		c.NATSConfig = filepath.Join(t.TempDir(), "nats.conf")
		if key == "listen" {
			c.Listen = ""
		}
		if err := os.WriteFile(c.NATSConfig, []byte(key+": "+busy.Addr().String()), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Start(soon(t), c)
		got := refusal(t, err)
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
	startNode(t, func(c *Config) { small(c); c.NodeID, c.Join = "n2", []string{first.gossip.Addr().String()} })
	first.every(t.Context(), 10*time.Millisecond, func() bool { return len(first.voterNotes()) == 0 })
	if h := first.Health(); !h.OK || !strings.Contains(strings.Join(h.Notes, " "), "1 of 2 nodes; no voter may fail") {
		t.Errorf("%+v", h)
	}
}
