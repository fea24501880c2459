package demo

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
)

// ports are those of one node. All are TCP ports, and serf is also a UDP port.
type ports struct{ client, raft, serf, route, admin int }

// fixedPorts are those of cluster local: the defaults for the first node.
func fixedPorts(i int) ports {
	return ports{client: 4222 + i, raft: 7222 + 10*i, serf: 7223 + 10*i, route: 6222 + i, admin: 8222 + i}
}

// Ports are reserved in blocks, below the ephemeral port range. A block has a lock port and the ports of each node.
const (
	firstFreePort = 20000
	lastFreePort  = 25999
	portsPerNode  = 5
	portsPerBlock = 1 + localNodes*portsPerNode
)

// reservePorts returns unused ports for the nodes of a local cluster. Until the lock is closed, no other caller on
// this machine gets them, even while their node is down.
func reservePorts(ctx context.Context) (each []ports, lock io.Closer, err error) {
	var lc net.ListenConfig
	for _, block := range rand.Perm((lastFreePort + 1 - firstFreePort) / portsPerBlock) { //nolint:gosec // no secret
		first := firstFreePort + block*portsPerBlock
		lock, err = lc.ListenPacket(ctx, "udp", loopbackAddress(first))
		if err != nil {
			continue
		}
		each, err = freePortsFrom(ctx, first+1)
		if err == nil {
			return each, lock, nil
		}
		_ = lock.Close() // nothing was written to it
	}
	return nil, nil, fmt.Errorf("no free block of ports from %d to %d: %w", firstFreePort, lastFreePort, err)
}

// freePortsFrom gives consecutive ports to the nodes of a local cluster. It fails if one of them is in use.
func freePortsFrom(ctx context.Context, first int) ([]ports, error) {
	each := make([]ports, localNodes)
	for i := range each {
		p := first + i*portsPerNode
		each[i] = ports{client: p, raft: p + 1, serf: p + 2, route: p + 3, admin: p + 4}
		if err := each[i].checkFree(ctx); err != nil {
			return nil, err
		}
	}
	return each, nil
}

// checkFree returns an error that names the first port in use.
func (p ports) checkFree(ctx context.Context) error {
	var lc net.ListenConfig
	for _, port := range []int{p.client, p.raft, p.serf, p.route, p.admin} {
		if l, err := lc.Listen(ctx, "tcp", loopbackAddress(port)); err != nil || l.Close() != nil {
			return fmt.Errorf("%s is in use; stop the process that listens there", loopbackAddress(port))
		}
	}
	if l, err := lc.ListenPacket(ctx, "udp", loopbackAddress(p.serf)); err != nil || l.Close() != nil {
		return fmt.Errorf("%s (UDP) is in use; stop the process that listens there", loopbackAddress(p.serf))
	}
	return nil
}

func loopbackAddress(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
