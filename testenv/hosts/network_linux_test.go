package hosts

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	bridge = "br0"
	// clusterName resolves to the address of every host that exists.
	clusterName = "nodes.holdfast.test"
)

// clientAddr is the address of the bridge, from which the test's clients connect.
var clientAddr = netip.MustParseAddr("192.0.2.254")

// A network is a bridge and a name service for hosts.
type network struct {
	t     *testing.T
	dir   string
	names *os.File // mounted on /etc/hosts
	named []*host  // the hosts that clusterName resolves to
	added int
}

// A host is a network namespace with one address on the bridge, and a directory.
type host struct {
	name string // also the name of its port on the bridge
	addr netip.Addr
	dir  string
}

func newNetwork(t *testing.T, dir string) *network {
	names, err := os.Create(filepath.Join(dir, "hosts"))
	must(t, err)
	t.Cleanup(func() { names.Close() })
	must(t, unix.Mount(names.Name(), "/etc/hosts", "", unix.MS_BIND, ""))
	n := &network{t: t, dir: dir, names: names}
	n.run("ip", "link", "set", "lo", "up")
	// Without an address of its own, a bridge changes it as ports come and go.
	n.run("ip", "link", "add", bridge, "address", "02:00:00:00:00:fe", "type", "bridge")
	n.run("ip", "address", "add", clientAddr.String()+"/24", "dev", bridge)
	n.run("ip", "link", "set", bridge, "up")
	return n
}

func (n *network) run(program string, args ...string) {
	n.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		n.t.Fatalf("%s %s: %v: %s", program, strings.Join(args, " "), err, out)
	}
}

// addHost creates a host with a name and an address that were never used before.
func (n *network) addHost() *host {
	n.added++
	name := fmt.Sprint("n", n.added)
	h := &host{name: name, addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(n.added)}), dir: filepath.Join(n.dir, name)}
	must(n.t, os.Mkdir(h.dir, 0o700))
	must(n.t, os.WriteFile(h.namespace(), nil, 0o600))
	n.run("unshare", "--net="+h.namespace(), "true")
	n.run("ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", h.namespace())
	n.run("ip", "link", "set", name, "master", bridge, "up")
	n.run("nsenter", h.enter("ip", "address", "add", h.addr.String()+"/24", "dev", "eth0")...)
	n.run("nsenter", h.enter("ip", "link", "set", "eth0", "up")...)
	n.run("nsenter", h.enter("ip", "link", "set", "lo", "up")...)
	return h
}

// disconnect drops all packets to and from a host, without closing its connections.
func (n *network) disconnect(h *host) { n.run("ip", "link", "set", h.name, "down") }

func (n *network) reconnect(h *host) { n.run("ip", "link", "set", h.name, "up") }

// publishNames makes clusterName resolve to the given hosts.
func (n *network) publishNames(hosts []*host) {
	text := ""
	for _, h := range hosts {
		text += fmt.Sprintln(h.addr, clusterName)
	}
	n.writeNames(text)
	n.named = hosts
}

// writeNames replaces the lines of /etc/hosts that follow localhost.
func (n *network) writeNames(lines string) {
	// A mounted file cannot be replaced by a rename. One write of a fixed size never leaves it empty.
	_, err := n.names.WriteAt(fmt.Appendf(nil, "%-1023s\n", "127.0.0.1 localhost\n"+lines), 0)
	must(n.t, err)
}

// servers returns the addresses behind clusterName as a NATS server list. Go caches /etc/hosts for 5 s, so a lookup right
// after all hosts were replaced may return only hosts that are gone.
func (n *network) servers() string {
	var addrs []string
	for _, h := range n.named {
		addrs = append(addrs, h.addr.String())
	}
	return strings.Join(addrs, ",")
}

func (h *host) namespace() string { return filepath.Join(h.dir, "netns") }

// enter returns the arguments with which nsenter runs a command on the host.
func (h *host) enter(command ...string) []string {
	return append([]string{"--net=" + h.namespace()}, command...)
}

// dial connects from the host, which makes its loopback listeners reachable. address must not need a lookup.
func (h *host) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	namespace, err := os.Open(h.namespace())
	if err != nil {
		return nil, err
	}
	defer namespace.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so no other goroutine runs in the host's namespace
		err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
		}
	}()
	<-done
	return conn, err
}
