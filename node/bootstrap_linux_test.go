package node

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A site runs nodes with identical settings and default ports, each on a loopback address of its own (Linux has
// all of 127.0.0.0/8). Its one DNS name is the nodes' only seed.
type site struct {
	t      *testing.T
	subnet string
	dir    string
	secret string

	mu      sync.Mutex
	records []netip.Addr
	lookups map[string]int // by node id
}

func newSite(t *testing.T) *site {
	t.Helper()
	return &site{
		t: t, dir: t.TempDir(), secret: secret.New(), lookups: make(map[string]int),
		subnet: fmt.Sprintf("127.%d.%d.", 1+rand.N(254), rand.N(256)),
	}
}

func (s *site) ip(host int) string { return fmt.Sprint(s.subnet, host) }

// publish replaces the addresses of the site's DNS name.
func (s *site) publish(hosts ...int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records = nil
	for _, host := range hosts {
		s.records = append(s.records, netip.MustParseAddr(s.ip(host)))
	}
}

func (s *site) lookupsOf(id string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lookups[id]
}

func (s *site) start(id string, host int, changes ...func(*Config)) *Node {
	s.t.Helper()
	c := DefaultConfig()
	c.Logger = zap.NewNop()
	c.Bind, c.ClusterSecret, c.BootstrapExpect, c.Join = s.ip(host), s.secret, 3, []string{"queue.test"}
	c.NodeID, c.DataDir, c.AdminListen = id, filepath.Join(s.dir, id), ""
	c.SegmentSize, c.DiskBallast = 2<<20, 0
	c.LookupHost = func(context.Context, string) ([]netip.Addr, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.lookups[id]++
		if len(s.records) == 0 {
			return nil, errors.New("no such host")
		}
		return slices.Clone(s.records), nil
	}
	for _, change := range changes {
		change(&c)
	}
	n, err := Start(s.t.Context(), c)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { s.kill(n) })
	return n
}

// kill stops nodes without draining them.
func (s *site) kill(nodes ...*Node) {
	ctx, cancel := context.WithCancel(s.t.Context())
	cancel()
	for _, n := range nodes {
		_ = n.Stop(ctx) // reports the canceled context
	}
}

func (s *site) awaitReason(n *Node, want string) {
	s.t.Helper()
	poll.Until(s.t, func() string {
		if got := strings.Join(n.Readiness(), "; "); !strings.Contains(got, want) {
			return fmt.Sprintf("%s says %q, want %q", n.cfg.NodeID, got, want)
		}
		return ""
	})
}

func (s *site) awaitReady(nodes ...*Node) {
	s.t.Helper()
	for _, n := range nodes {
		poll.Until(s.t, func() string { return strings.Join(n.Readiness(), "; ") })
	}
}

func TestNewNodesNeverBootstrapBesideAnUnreachableCluster(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	n1 := s.start("n1", 1)
	s.awaitReason(n1, "1 of 3 nodes is here (n1); the name queue.test does not resolve")
	s.publish(1, 2, 3)
	s.awaitReason(n1, "no answer from "+s.ip(2)+":7223, "+s.ip(3)+":7223")
	old := []*Node{n1, s.start("n2", 2), s.start("n3", 3)}
	s.awaitReady(old...)
	cluster := n1.host.ClusterID()

	// The newcomers have the lowest ids, so one of them would be the node that bootstraps.
	s.kill(old...)
	s.publish(1, 2, 3, 4, 5, 6)
	nodes := []*Node{s.start("a1", 4), s.start("a2", 5), s.start("a3", 6)}
	s.awaitReason(nodes[0], "3 of 3 nodes are here (a1, a2, a3), but")
	founders := func() []replication.Member { return nodes[0].host.Group(replication.Metadata).Status().Members }
	seen := s.lookupsOf("a1")
	poll.Until(t, func() string { // long enough for a bootstrap to begin
		if s.lookupsOf("a1") < seen+2 && len(founders()) == 0 {
			return "a1 does not resolve the name again"
		}
		return ""
	})
	if len(founders()) > 0 {
		t.Fatalf("a second cluster was begun by %v", founders())
	}

	// The members return at new addresses. They find each other, and the newcomers find them, through the name.
	s.publish(4, 5, 6, 11, 12, 13)
	nodes = append(nodes, s.start("n1", 11), s.start("n2", 12), s.start("n3", 13))
	s.awaitReady(nodes...)
	for _, n := range nodes {
		if got := n.host.ClusterID(); got != cluster {
			t.Errorf("%s is in cluster %q, want %q", n.cfg.NodeID, got, cluster)
		}
	}
}

func TestDeadSeedsThatCannotBeAClusterDoNotHoldUpABootstrap(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		seeds  []int
		secret string
	}{"one, with a secret": {[]int{1, 2, 3, 4}, secret.New()}, "any, without a secret": {[]int{1, 4, 5, 6}, ""}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			s.secret = tc.secret
			s.publish(tc.seeds...)
			s.awaitReady(s.start("n1", 1), s.start("n2", 2), s.start("n3", 3))
		})
	}
}

func TestAdvertisedHostIsWhatClientsAndPeersAreTold(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	conf := filepath.Join(s.dir, "nats.conf")
	if err := os.WriteFile(conf, []byte("port: 4333\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := s.start("n1", 1, func(c *Config) {
		c.Advertise, c.NATSConfig, c.BootstrapExpect, c.Join = s.ip(9), conf, 0, nil
	})
	s.awaitReady(n)
	if got, want := n.ClientURL(), "nats://"+s.ip(1)+":4333"; got != want {
		t.Errorf("clients are served at %s, want %s: the file's port on the --bind host", got, want)
	}
	var dialer net.Dialer
	conn, err := dialer.DialContext(t.Context(), "tcp", s.ip(1)+":4333")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	info, err := bufio.NewReader(conn).ReadString('\n')
	if want := `"host":"` + s.ip(9) + `","port":4333`; err != nil || !strings.Contains(info, want) {
		t.Errorf("clients are told %q (%v), want %s", info, err, want)
	}
	poll.Until(t, func() string {
		members := n.view.MemberStatus()
		if len(members) != 1 || members[0].NATS != s.ip(9)+":4333" || members[0].Raft != s.ip(9)+":7222" {
			return fmt.Sprintf("registry: %+v", members)
		}
		return ""
	})
	if gossip, route := n.peers.Gossip().Addr().String(), n.front.Hub.RouteAddr(); gossip != s.ip(9)+":7223" || route != s.ip(9)+":6222" {
		t.Errorf("gossip is advertised as %s and routes as %s", gossip, route)
	}
}
