package hosts

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// planes names the default ports between nodes.
var planes = map[uint16]string{6222: "routes", 7222: "raft", 7223: "gossip"}

// A capture searches every packet that the bridge sends to a host for texts that must stay private.
type capture struct {
	private map[string]string // description → text
	stop    func()

	// The results may be read after stop.
	bytes       map[string]int // TCP and UDP payload between nodes, by plane and protocol
	leaks       map[string]int // packets between nodes that contain a private text
	fromClients map[string]int // packets from clients that contain one, by its description
	dropped     uint32
	err         error
}

func startCapture(t *testing.T, private map[string]string) *capture {
	link, err := net.InterfaceByName(bridge)
	must(t, err)
	allProtocols := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, int(allProtocols))
	must(t, err)
	must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 16<<20))
	must(t, unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 100_000}))
	c := &capture{private: private, bytes: map[string]int{}, leaks: map[string]int{}, fromClients: map[string]int{}}
	var stopped atomic.Bool
	var reader sync.WaitGroup
	reader.Go(func() {
		packet := make([]byte, 1<<17)
		for !stopped.Load() {
			n, from, err := unix.Recvfrom(fd, packet, 0)
			if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) {
				continue
			}
			c.err = err
			if err != nil {
				return
			}
			// The socket sees a packet on each interface that it crosses. It leaves through one port only.
			if at, ok := from.(*unix.SockaddrLinklayer); ok && at.Pkttype == unix.PACKET_OUTGOING && at.Ifindex != link.Index {
				c.inspect(packet[:n])
			}
		}
	})
	c.stop = sync.OnceFunc(func() {
		stopped.Store(true)
		reader.Wait()
		stats, err := unix.GetsockoptTpacketStats(fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
		c.dropped, c.err = stats.Drops, errors.Join(c.err, err, unix.Close(fd))
	})
	t.Cleanup(c.stop)
	return c
}

// inspect counts one packet, which begins with its IP header.
func (c *capture) inspect(packet []byte) {
	if len(packet) < 20 || packet[0]>>4 != 4 {
		return // the hosts have only IPv4 addresses
	}
	fromClient := netip.AddrFrom4([4]byte(packet[12:16])) == clientAddr
	plane, size := classify(packet[9], packet[int(packet[0]&0xf)*4:])
	if !fromClient {
		c.bytes[plane] += size
	}
	for what, text := range c.private {
		switch {
		case !bytes.Contains(packet, []byte(text)):
		case fromClient:
			c.fromClients[what]++
		default:
			c.leaks[what+" on "+plane]++
		}
	}
}

// classify returns the plane of a TCP segment or UDP datagram and the size of its payload.
func classify(protocol byte, segment []byte) (plane string, size int) {
	var name string
	switch {
	case protocol == unix.IPPROTO_TCP && len(segment) >= 20:
		name, size = "tcp", len(segment)-int(segment[12]>>4)*4
	case protocol == unix.IPPROTO_UDP && len(segment) >= 8:
		name, size = "udp", len(segment)-8
	default:
		return "other", len(segment)
	}
	for _, port := range []uint16{binary.BigEndian.Uint16(segment), binary.BigEndian.Uint16(segment[2:])} {
		if plane, ok := planes[port]; ok {
			return plane + "/" + name, size
		}
	}
	return "other", size
}

// check stops the capture, and fails if it found a private text between nodes or could not have found one.
// payloadBytes is how much the clients published.
func (c *capture) check(t *testing.T, payloadBytes int) string {
	c.stop()
	must(t, c.err)
	for leak, packets := range c.leaks {
		t.Errorf("%d packets between nodes show the %s", packets, leak)
	}
	for _, what := range []string{"payload", "subject"} {
		if c.fromClients[what] == 0 {
			t.Errorf("the capture did not find the %s in the clients' unencrypted traffic", what)
		}
	}
	// Each message goes to two followers, and most also cross a route on the way in and on the way out.
	for plane, least := range map[string]int{
		"raft/tcp": payloadBytes, "routes/tcp": payloadBytes / 2, "gossip/tcp": 1, "gossip/udp": 1,
	} {
		if c.bytes[plane] < least {
			t.Errorf("the capture saw %d bytes on %s, want at least %d (%d packets dropped)", c.bytes[plane], plane, least, c.dropped)
		}
	}
	return fmt.Sprintf("capture: %d kB Raft, %d kB routes, %d kB gossip, %d packets dropped; "+
		"the payload is readable in %d packets from clients and %d between nodes",
		c.bytes["raft/tcp"]/1000, c.bytes["routes/tcp"]/1000, (c.bytes["gossip/tcp"]+c.bytes["gossip/udp"])/1000,
		c.dropped, c.fromClients["payload"], c.payloadLeaks())
}

func (c *capture) payloadLeaks() (packets int) {
	for leak, n := range c.leaks {
		if strings.HasPrefix(leak, "payload") {
			packets += n
		}
	}
	return packets
}
