package transport

import (
	"maps"

	"github.com/hashicorp/raft"
)

// Retain drops the state kept for disconnected nodes for which keep returns false. keep must accept every node
// that is in a group's configuration, and must not call the transport.
func (t *Transport) Retain(keep func(node string) bool) {
	t.mu.Lock()
	links := maps.Clone(t.st.links)
	groups := maps.Clone(t.st.groups)
	maps.DeleteFunc(t.st.refusals, func(node string, _ *refusals) bool { return !keep(node) })
	t.mu.Unlock()
	for node, l := range links {
		if !keep(node) && l.idle() {
			t.mu.Lock()
			delete(t.st.links, node)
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
	return l.st.dialing == nil && (l.st.cur == nil || !l.st.cur.alive())
}

func (g *GroupTransport) retain(keep func(node string) bool) {
	gone := func(server string) bool {
		node, err := NodeOf(raft.ServerAddress(server))
		return err == nil && !keep(node)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.st.peers, func(addr raft.ServerAddress, _ *peerState) bool { return gone(string(addr)) })
	maps.DeleteFunc(g.st.embargo.hellos, func(server string, _ bool) bool { return gone(server) })
	g.st.lease.Forget(gone)
}
