package testport

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// The range is above those of testenv.Ports and holdfast demo, and below the system's ephemeral ports.
const (
	first = 26000
	count = 6000
)

// Reserve returns a TCP address that no other caller gets until the test ends, even while nothing listens on it.
// The reservation is a UDP socket on the same port, so it also holds between processes.
func Reserve(tb testing.TB) string {
	tb.Helper()
	var listen net.ListenConfig
	for range 100 {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(first+rand.IntN(count)))
		lock, err := listen.ListenPacket(tb.Context(), "udp", addr)
		if err != nil {
			continue
		}
		tb.Cleanup(func() { _ = lock.Close() }) // nothing was written
		if probe, err := listen.Listen(tb.Context(), "tcp", addr); err == nil && probe.Close() == nil {
			return addr
		}
	}
	tb.Fatalf("no free loopback port from %d to %d", first, first+count-1)
	return ""
}
