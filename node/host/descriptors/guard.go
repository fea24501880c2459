package descriptors

import (
	"math"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"
)

// maxReserve bounds the reserve, which is otherwise a quarter of the limit. Half of it is for table files, an eighth for
// the admin listener, and the rest for logs, compactions and other nodes.
const maxReserve = 4000

// A Guard admits connections while descriptors are plentiful.
type Guard struct {
	log            *zap.Logger
	limit, reserve int
	rejected       atomic.Uint64
	warnedAt       atomic.Int64
}

// NewGuard returns a Guard for the limit of the process.
func NewGuard(log *zap.Logger) *Guard {
	limit := math.MaxInt32
	var current syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &current) == nil {
		limit = int(min(current.Cur, math.MaxInt32))
	}
	return &Guard{log: log, limit: limit, reserve: min(limit/4, maxReserve)}
}

// TableFiles returns how many table files the stores may keep open.
func (g *Guard) TableFiles() int { return g.reserve / 2 }

// MaxClients returns a number of clients that is safe where AdmitClient cannot be asked.
func (g *Guard) MaxClients() int { return g.limit - 2*g.reserve }

// Rejected counts the connections that were not admitted.
func (g *Guard) Rejected() uint64 { return g.rejected.Load() }

// AdmitClient reports whether the connection of a new client may stay open.
func (g *Guard) AdmitClient(conn net.Conn) bool { return g.admitConn(conn, g.reserve) }

func (g *Guard) admitConn(conn net.Conn, reserve int) bool {
	if descriptorOf(conn) < g.limit-reserve {
		return true
	}
	g.rejected.Add(1)
	if minute := time.Now().Unix() / 60; g.warnedAt.Swap(minute) != minute {
		g.log.Warn("rejecting new connections because few file descriptors are left; "+
			"find the client that leaks connections, or raise the limit (ulimit -n) and restart",
			zap.Int("limit", g.limit), zap.Stringer("client", conn.RemoteAddr()))
	}
	return false
}

// descriptorOf returns 0 for a connection that has none.
func descriptorOf(conn net.Conn) (number int) {
	if socket, ok := conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { number = int(fd) })
		}
	}
	return number
}

// LimitAdmin guards the admin listener. It may use a part of the reserve, so that probes work while clients are rejected.
func (g *Guard) LimitAdmin(l net.Listener) net.Listener { return adminListener{l, g} }

type adminListener struct {
	net.Listener

	guard *Guard
}

// Accept implements net.Listener.
func (l adminListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.guard.admitConn(conn, l.guard.reserve*7/8) {
			return conn, err
		}
		_ = conn.Close()
	}
}
