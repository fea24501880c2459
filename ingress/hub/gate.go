package hub

import (
	"net"
	"sync"
)

// gate holds new client connections, except ours, until it opens.
type gate struct {
	opened chan struct{}

	mu      sync.Mutex
	changed *sync.Cond
	ours    map[string]bool // local addresses of our connections; nil once the gate is open
}

func newGate() *gate {
	g := &gate{opened: make(chan struct{}), ours: map[string]bool{}}
	g.changed = sync.NewCond(&g.mu)
	return g
}

// hold blocks until the gate opens or the client at addr turns out to be ours.
func (g *gate) hold(addr string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.ours != nil && !g.ours[addr] {
		g.changed.Wait()
	}
	delete(g.ours, addr)
}

// pass lets our connection through.
func (g *gate) pass(conn net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ours != nil {
		g.ours[conn.LocalAddr().String()] = true
		g.changed.Broadcast()
	}
}

// open reports whether the gate was closed until now.
func (g *gate) open() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ours == nil {
		return false
	}
	g.ours = nil
	g.changed.Broadcast()
	close(g.opened)
	return true
}

// AdmitClients ends Config.HoldClients. It may be called more than once.
func (h *Hub) AdmitClients() {
	if h.gate.open() {
		h.setLogLevel(h.live.Load())
	}
}

// HoldsClients reports whether new clients have to wait for AdmitClients.
func (h *Hub) HoldsClients() bool {
	select {
	case <-h.gate.opened:
		return false
	default:
		return true
	}
}
