package transport

import (
	"maps"

	"github.com/hashicorp/raft"
)

// This file frees the state of nodes and groups that are gone, which would otherwise grow for as long as the process runs.

// Retain drops the state kept for disconnected nodes for which keep returns false. keep must accept every node
// that is in a group's configuration, and must not call the transport.
func (t *Transport) Retain(keep func(node string) bool) {
	t.mu.Lock()
	links := maps.Clone(t.state.links)
	groups := maps.Clone(t.state.groups)
	maps.DeleteFunc(t.state.rejections, func(node string, _ *duplicateRejections) bool { return !keep(node) })
	t.mu.Unlock()
	for node, l := range links {
		if !keep(node) && l.idle() {
			t.mu.Lock()
			delete(t.state.links, node)
			t.mu.Unlock()
		}
	}
	for _, g := range groups {
		g.retain(keep)
	}
}

func (l *link) idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.dialing == nil && (l.state.conn == nil || !l.state.conn.alive())
}

func (g *GroupTransport) retain(keep func(node string) bool) {
	gone := func(server string) bool {
		node, err := NodeOf(raft.ServerAddress(server))
		return err == nil && !keep(node)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.state.peers, func(addr raft.ServerAddress, _ *peerState) bool { return gone(string(addr)) })
	maps.DeleteFunc(g.state.embargo.hellos, func(server string, _ bool) bool { return gone(server) })
	g.state.lease.Forget(gone)
}

// dropWorkers ends the idle workers of groups that this node does not serve. Group numbers are not reused, so a connection
// would otherwise collect one for every group that ever existed. Only the goroutine that feeds the workers may call it.
func (t *Transport) dropWorkers(workers map[uint32]*worker) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, w := range workers {
		if t.state.groups[id] != nil {
			continue
		}
		select {
		case w.quit <- struct{}{}:
			delete(workers, id)
		default:
		}
	}
}

// dropHellos removes a closed group from the dialled connections, which would keep its replica in memory.
func (g *GroupTransport) dropHellos() {
	g.transport.mu.Lock()
	links := maps.Clone(g.transport.state.links)
	g.transport.mu.Unlock()
	for _, l := range links {
		if c := l.current(); c != nil {
			c.mu.Lock()
			maps.DeleteFunc(c.state.hellos, func(_ uint32, h *helloState) bool { return h.group == g })
			c.mu.Unlock()
		}
	}
}
