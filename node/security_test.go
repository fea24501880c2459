package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/nodetest"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const (
	oldSecret = "old-0123456789abcdef0123456789abcdef"
	newSecret = "new-0123456789abcdef0123456789abcdef"
)

// observedNode is a node whose log is recorded.
type observedNode struct {
	*Node

	logs *observer.ObservedLogs
}

func writeLines(t *testing.T, path string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

// secretConfig returns the configuration of a small node, with a secret file if there are secrets.
func secretConfig(t *testing.T, id string, secrets ...string) Config {
	t.Helper()
	c := nodetest.Config(t)
	c.NodeID, c.Groups, c.SegmentSize, c.ElectAfter = id, 1, 1<<20, 4*time.Second
	if len(secrets) > 0 {
		c.ClusterSecretFile = filepath.Join(t.TempDir(), "secret")
		writeLines(t, c.ClusterSecretFile, secrets...)
	}
	return c
}

// startObserved starts a node, and checks at the end of the test that it logged no secret.
func startObserved(t *testing.T, c Config) observedNode {
	t.Helper()
	core, logs := observer.New(zap.DebugLevel)
	c.Logger = zap.New(core)
	n, err := Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	o := observedNode{n, logs}
	t.Cleanup(func() {
		o.halt()
		for _, e := range logs.All() {
			if line := fmt.Sprint(e.Message, e.ContextMap()); containsSecret(line) {
				t.Errorf("a secret was logged: %s", line)
			}
		}
	})
	return o
}

func containsSecret(text string) bool { return strings.Contains(text, "0123456789abcdef") }

// halt stops the node without transferring leadership.
func (o observedNode) halt() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = o.Stop(ctx)
}

func (o observedNode) waitReady(t *testing.T) {
	t.Helper()
	poll.Until(t, func() bool { return len(o.Readiness()) == 0 })
}

func (o observedNode) waitRejected(t *testing.T, p secret.Plane, r secret.Reason, count uint64) {
	t.Helper()
	poll.Until(t, func() bool { return o.auth.Rejections.Count(p, r) >= count })
	lines := func() int {
		return o.logs.FilterField(zap.String("plane", string(p))).FilterField(zap.String("reason", string(r))).Len()
	}
	poll.Until(t, func() bool { return lines() > 0 })
	if lines() != 1 {
		t.Errorf("%s, %s: logged %d times", p, r, lines())
	}
}

// restart starts the node again on the same addresses, after change has edited its configuration.
func (o observedNode) restart(t *testing.T, change func(*Config)) observedNode {
	t.Helper()
	c := o.cfg.Config
	o.halt()
	change(&c)
	return startObserved(t, c)
}

// startSecured starts three nodes that find each other by gossip.
func startSecured(t *testing.T, secrets ...string) []observedNode {
	t.Helper()
	var nodes []observedNode
	for _, id := range []string{"n1", "n2", "n3"} {
		c := secretConfig(t, id, secrets...)
		c.BootstrapExpect = 3
		if nodes != nil {
			c.Join = []string{nodes[0].peers.Gossip().Addr().String()}
		}
		nodes = append(nodes, startObserved(t, c))
	}
	waitConnected(t, nodes)
	return nodes
}

// waitConnected waits until every node serves, has a route to the others and sees them in gossip.
func waitConnected(t *testing.T, nodes []observedNode) {
	t.Helper()
	for _, n := range nodes {
		poll.Until(t, func() bool {
			routes, _ := n.Routes()
			alive := slices.DeleteFunc(n.peers.Gossip().Members(), func(m discovery.Member) bool {
				return m.Status != discovery.Alive
			})
			return len(n.Readiness()) == 0 && len(routes) >= len(nodes)-1 && len(alive) == len(nodes)
		})
	}
}

// storeOn publishes one message with a unique id through a node, and returns its stream sequence.
func storeOn(t *testing.T, n observedNode, id string) uint64 {
	t.Helper()
	nc, err := nats.Connect(n.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	var ack *jetstream.PubAck
	poll.Until(t, func() bool { // a loaded machine can cause elections
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS"})
		if err == nil {
			ack, err = js.Publish(ctx, "JOBS", []byte(id), jetstream.WithMsgID(id))
		}
		return err == nil
	})
	return ack.Sequence
}

func TestSecurityRotationByReloadKeepsTheClusterServing(t *testing.T) {
	t.Parallel()
	nodes := startSecured(t, oldSecret)
	var want uint64
	for _, secrets := range [][]string{{oldSecret, newSecret}, {newSecret, oldSecret}, {newSecret}} {
		for i, n := range nodes {
			writeLines(t, n.cfg.ClusterSecretFile, secrets...)
			if err := n.Reload(); err != nil {
				t.Fatal(err)
			}
			want++
			if got := storeOn(t, nodes[(i+1)%len(nodes)], fmt.Sprint(want)); got != want {
				t.Fatalf("sequence %d, want %d", got, want)
			}
		}
	}
	waitConnected(t, nodes)
	for _, n := range nodes {
		for _, p := range []secret.Plane{secret.Raft, secret.Routes, secret.Gossip} {
			if count := n.auth.Rejections.Count(p, secret.WrongSecret); count != 0 {
				t.Errorf("%s rejected %d peers on %s during the rotation", n.cfg.NodeID, count, p)
			}
		}
	}
	late := secretConfig(t, "n4", oldSecret)
	late.Join = []string{nodes[0].peers.Gossip().Addr().String()}
	startObserved(t, late).waitRejected(t, secret.Gossip, secret.WrongSecret, 1)
}

func TestSecurityRotationByRollingRestartKeepsTheClusterServing(t *testing.T) {
	if os.Getenv("SOAK") != "1" {
		t.Skip("nine restarts; set SOAK=1")
	}
	t.Parallel()
	nodes := startSecured(t, oldSecret)
	var want uint64
	for _, secrets := range [][]string{{oldSecret, newSecret}, {newSecret, oldSecret}, {newSecret}} {
		for i, n := range nodes {
			other := nodes[(i+1)%len(nodes)]
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
			want++
			if got := storeOn(t, other, fmt.Sprint(want)); got != want {
				t.Fatalf("sequence %d, want %d", got, want)
			}
			writeLines(t, n.cfg.ClusterSecretFile, secrets...)
			nodes[i] = n.restart(t, func(c *Config) { c.Join = []string{other.peers.Gossip().Addr().String()} })
			waitConnected(t, nodes)
		}
	}
}

func TestSecurityPeerThatKeepsARemovedSecretIsDisconnected(t *testing.T) {
	t.Parallel()
	nodes := startSecured(t, oldSecret, newSecret)
	for _, secrets := range [][]string{{newSecret, oldSecret}, {newSecret}} {
		for _, n := range nodes[:2] {
			writeLines(t, n.cfg.ClusterSecretFile, secrets...)
			if err := n.Reload(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, n := range nodes[:2] {
		poll.Until(t, func() bool {
			routes, _ := n.Routes()
			return !slices.Contains(routes, "n3") &&
				!slices.ContainsFunc(n.host.Transport().Peers(), func(p transport.PeerStats) bool {
					return p.NodeID == "n3" && (p.Connected || p.Accepted)
				}) &&
				!slices.ContainsFunc(n.peers.Gossip().Members(), func(m discovery.Member) bool {
					return m.NodeID == "n3" && m.Status == discovery.Alive
				})
		})
	}
	storeOn(t, nodes[0], "after")
}

func dialNode(t *testing.T, network, addr string) net.Conn {
	t.Helper()
	c, err := new(net.Dialer).DialContext(t.Context(), network, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

func TestSecurityNodeWithWrongOrMissingSecretIsToldTheCause(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name            string
		member, joining []string
		reason          secret.Reason
		cause           string
	}{
		{"wrong", []string{oldSecret}, []string{newSecret}, secret.WrongSecret, "different cluster secret"},
		{"missing here", []string{oldSecret}, nil, secret.NoSecret, "only one of"},
		{"missing there", nil, []string{oldSecret}, secret.NoSecret, "only one of"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			member := startObserved(t, secretConfig(t, "n1", tc.member...))
			byGossip, byPeers := secretConfig(t, "n2", tc.joining...), secretConfig(t, "n3", tc.joining...)
			byGossip.Join = []string{member.peers.Gossip().Addr().String()}
			byPeers.RaftAdvertise = "127.0.0.1:1" // never dialed: the member does not know this node
			byPeers.Peers = []string{"n1=" + member.view.RaftAddr(), "n3=" + byPeers.RaftAdvertise}
			for plane, c := range map[secret.Plane]Config{secret.Gossip: byGossip, secret.Raft: byPeers} {
				n := startObserved(t, c)
				n.waitRejected(t, plane, tc.reason, 2)
				member.waitRejected(t, plane, tc.reason, 2)
				why := strings.Join(n.Readiness(), "; ")
				if !strings.Contains(why, tc.cause) || !strings.Contains(why, config.SecretFlag) {
					t.Errorf("%s: not ready because %q", plane, why)
				}
			}
			member.waitReady(t)
			if members := member.peers.Gossip().Members(); len(members) != 1 {
				t.Errorf("gossip members: %v", members)
			}
		})
	}
}

func TestSecurityInvalidInputIsCountedAndLoggedOnce(t *testing.T) {
	t.Parallel()
	n := startObserved(t, secretConfig(t, "n1", oldSecret))
	n.waitReady(t)
	n.logs.TakeAll()
	inputs := []string{
		"GET / HTTP/1.1\r\n\r\n",
		"\x16\x03\x01\xff\xff",                 // a TLS record that is too long
		"\x16\x03\x01\x00\x04\x01\xff\xff\xff", // a ClientHello of 16 MiB
		"\x0a\x01\x00\x00\x00",                 // memberlist's header of an encrypted state of 16 MiB
	}
	for plane, addr := range map[secret.Plane]string{secret.Raft: n.view.RaftAddr(), secret.Gossip: n.peers.Gossip().Addr().String()} {
		for _, input := range inputs {
			c := dialNode(t, "tcp", addr)
			_, _ = io.WriteString(c, input)
			if _, err := io.ReadAll(c); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("%s: the connection stays open after %q", plane, input)
			}
		}
		n.waitRejected(t, plane, secret.Malformed, uint64(len(inputs)))
	}
	udp := dialNode(t, "udp", n.peers.Gossip().Addr().String())
	for first := range 32 {
		_, _ = udp.Write(bytes.Repeat([]byte{byte(first)}, 64))
	}
	n.waitRejected(t, secret.Gossip, secret.WrongSecret, 1) // the packet that starts like an encrypted one
	n.waitRejected(t, secret.Gossip, secret.Malformed, uint64(len(inputs))+31)
	dialNode(t, "tcp", n.peers.Gossip().Addr().String())
	n.waitRejected(t, secret.Gossip, secret.Stalled, 1)

	for _, e := range n.logs.All() {
		if e.Level >= zap.WarnLevel && e.LoggerName == "gossip" {
			t.Errorf("also logged: %s", e.Message)
		}
	}
	for _, path := range []string{"/members", "/raft", "/healthz", "/readyz", "/metrics"} {
		_, body := request(t, n.Node, http.MethodGet, path, "", "")
		const series = `holdfast_peer_rejections_total{plane="raft",reason="malformed"} 4`
		seriesMissing := path == "/metrics" && !strings.Contains(body, series)
		if containsSecret(body) || seriesMissing {
			t.Errorf("%s: %s", path, body)
		}
	}
}

// Two clusters share a secret. The node that names the other one exits; the one that was contacted serves on.
func TestSecurityOnlyTheNodeThatJoinsAnotherClusterExits(t *testing.T) {
	t.Parallel()
	for name, secrets := range map[string][]string{"with a secret": {oldSecret}, "without": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n1 := startObserved(t, secretConfig(t, "n1", secrets...))
			n2 := startObserved(t, secretConfig(t, "n2", secrets...))
			for plane, change := range map[secret.Plane]func(*Config){
				secret.Gossip: func(c *Config) { c.Peers, c.Join = nil, []string{n1.peers.Gossip().Addr().String()} },
				secret.Raft: func(c *Config) {
					c.Join, c.RaftAdvertise = nil, "127.0.0.1:1" // never dialed
					c.Peers = []string{"n1=" + n1.view.RaftAddr(), "n2=" + c.RaftAdvertise}
				},
			} {
				n2 = n2.restart(t, change)
				poll.Until(t, func() bool { return len(n2.Failed()) > 0 })
				if r := nodetest.ConfigError(t, <-n2.Failed()); r.Setting != "--data-dir" {
					t.Errorf("%s: %+v", plane, r)
				}
				n1.waitRejected(t, plane, secret.OtherCluster, 1)
			}
			if foreign := n1.peers.Gossip().ForeignSeed(t.Context(), n1.cfg.Join, nil); foreign != nil || len(n1.Failed()) > 0 {
				t.Errorf("the contacted node exits: %v", foreign)
			}
			storeOn(t, n1, "after")
		})
	}
}

func TestSecurityFirstSecretCanBeAddedToExistingData(t *testing.T) {
	t.Parallel()
	nodes := startSecured(t)
	storeOn(t, nodes[0], "before")
	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(n.halt)
	}
	stopping.Wait()
	for i, n := range nodes {
		nodes[i] = n.restart(t, func(c *Config) {
			c.ClusterSecret = newSecret
			if i > 0 {
				c.Join = []string{nodes[0].peers.Gossip().Addr().String()}
			}
		})
	}
	waitConnected(t, nodes)
	if got := storeOn(t, nodes[2], "after"); got != 2 {
		t.Errorf("sequence %d, want 2", got)
	}
}

func TestSecurityInvalidCredentialsAreRejectedBeforeAnythingIsWritten(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Config){
		"give only one":    func(c *Config) { c.ClusterSecret = newSecret },
		"no such file":     func(c *Config) { c.ClusterSecretFile = oldSecret },
		"is a directory":   func(c *Config) { c.ClusterSecretFile = t.TempDir() },
		"fewer than 32":    func(c *Config) { c.ClusterSecretFile, c.ClusterSecret = "", oldSecret+","+newSecret[:20] },
		"3 secrets":        func(c *Config) { writeLines(t, c.ClusterSecretFile, oldSecret, newSecret, oldSecret) },
		"holds 3 lines":    func(c *Config) { c.AdminTokenFile = tokenFile(t, testToken, testToken, testToken) },
		"is not printable": func(c *Config) { c.AdminTokenFile = tokenFile(t, "\x00"+testToken) },
	} {
		c := secretConfig(t, "n1", oldSecret)
		change(&c)
		_, err := Start(t.Context(), c)
		if r := nodetest.ConfigError(t, err); !strings.Contains(r.Error(), want) || containsSecret(err.Error()) {
			t.Errorf("got %v, want %q", err, want)
		}
		if _, err := os.Stat(c.DataDir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the data directory was created", want)
		}
	}
}
