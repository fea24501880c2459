package demo

import (
	"net"
	"net/netip"
	"strings"
	"testing"
)

// reserved returns the ports of a local cluster, which are reserved until the test ends.
func reserved(t *testing.T) []ports {
	t.Helper()
	each, lock, err := reservePorts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := lock.Close(); err != nil {
			t.Error(err)
		}
	})
	return each
}

// No node listens here, so only the reservations keep the clusters apart.
func TestNoPortIsReservedTwice(t *testing.T) {
	t.Parallel()
	seen := map[int]bool{}
	for range 100 {
		for _, p := range reserved(t) {
			for _, port := range []int{p.client, p.raft, p.serf, p.route, p.admin} {
				if seen[port] || port < firstFreePort || port > lastFreePort {
					t.Fatalf("port %d is reserved twice or out of range", port)
				}
				seen[port] = true
			}
		}
	}
}

func TestLocalClusterNamesThePortInUse(t *testing.T) {
	t.Parallel()
	var lc net.ListenConfig
	l, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	taken := ports{route: int(netip.MustParseAddrPort(l.Addr().String()).Port())}
	if err := taken.checkFree(t.Context()); err == nil || !strings.Contains(err.Error(), l.Addr().String()) {
		t.Errorf("%v does not name %s", err, l.Addr())
	}
}

func TestLocalClusterNamesTheGossipPortInUse(t *testing.T) {
	t.Parallel()
	p := reserved(t)[0]
	var lc net.ListenConfig
	l, err := lc.ListenPacket(t.Context(), "udp", loopbackAddress(p.serf))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := p.checkFree(t.Context()); err == nil || !strings.Contains(err.Error(), loopbackAddress(p.serf)+" (UDP)") {
		t.Errorf("%v does not name UDP port %d", err, p.serf)
	}
}
