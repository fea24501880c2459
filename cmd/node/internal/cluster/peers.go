package cluster

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/discovery"
)

// Peers holds what gossip and the settings say about the other nodes. It does not depend on the Raft host, which asks it
// for addresses while it opens. It is safe for concurrent use.
type Peers struct {
	self  string
	fixed map[string]string // Raft addresses of a fixed membership

	gossip  atomic.Pointer[discovery.Discovery]
	members atomic.Pointer[[]discovery.Member]
	told    sync.Map // node ID to the Raft address that it reported, for members without a leader
	heard   sync.Map // node ID to the Raft address that gossip heard last
	// recorded are the nodes that the cluster has a record of; nil while this node's records may be stale.
	recorded atomic.Pointer[map[string]bool]
}

// NewPeers returns the peers of a node that has not started gossip.
func NewPeers(cfg *config.Settings) *Peers { return &Peers{self: cfg.NodeID, fixed: cfg.FixedPeers} }

// SetGossip records that gossip has started.
func (p *Peers) SetGossip(g *discovery.Discovery) { p.gossip.Store(g) }

// Gossip returns nil before gossip has started, and with a fixed membership.
func (p *Peers) Gossip() *discovery.Discovery { return p.gossip.Load() }

// Update records the members that gossip reports.
func (p *Peers) Update(members []discovery.Member) {
	p.members.Store(&members)
	for _, m := range members {
		if m.NodeID != p.self && m.Status == discovery.Alive {
			p.heard.Store(m.NodeID, m.Tags.RaftAddr)
		}
	}
}

// SetAddress records the Raft address that a node has reported itself.
func (p *Peers) SetAddress(id, addr string) { p.told.Store(id, addr) }

// Retain drops the addresses of all nodes but those that the cluster has a record of. nil means that the records may
// be stale, and drops nothing.
func (p *Peers) Retain(recorded map[string]bool) {
	if recorded == nil {
		p.recorded.Store(nil)
		return
	}
	p.recorded.Store(&recorded)
	for _, addresses := range []*sync.Map{&p.told, &p.heard} {
		addresses.Range(func(key, _ any) bool {
			if id, _ := key.(string); !recorded[id] {
				addresses.Delete(key)
			}
			return true
		})
	}
}

// Forgotten reports whether the cluster has no record of a node, so that gossip need not wait for its return.
func (p *Peers) Forgotten(id string) bool {
	known := p.recorded.Load()
	return known != nil && !(*known)[id]
}

// Members returns the members that gossip knows.
func (p *Peers) Members() []discovery.Member {
	if members := p.members.Load(); members != nil {
		return *members
	}
	return nil
}

// Live are the ids of the nodes that gossip or the configuration names.
func (p *Peers) Live() []string {
	var out []string
	for _, m := range p.Members() {
		if m.Status == discovery.Alive {
			out = append(out, m.NodeID)
		}
	}
	for id := range p.fixed {
		out = append(out, id)
	}
	return out
}

// SeesMember reports whether gossip knows a node that belongs to a cluster.
func (p *Peers) SeesMember() bool {
	return slices.ContainsFunc(p.Members(), func(m discovery.Member) bool {
		return m.Status == discovery.Alive && m.Tags.ClusterID != ""
	})
}

// Resolve finds the Raft address of a node that gossip or the configuration names, or that told it: one that
// moved is let in by gossip only when its old address has been dead for long. What a node said whom gossip does
// not hear any more counts no more; the registry is asked then, and LastHeard.
func (p *Peers) Resolve(id string) (string, bool) {
	for _, m := range p.Members() {
		if m.NodeID == id && m.Status == discovery.Alive && m.Tags.RaftAddr != "" {
			return m.Tags.RaftAddr, true
		}
	}
	if addr, ok := p.fixed[id]; ok {
		return addr, true
	}
	return addressIn(&p.told, id)
}

// LastHeard is the Raft address that gossip heard of a node last. It is for one that has just started, so that its
// registry is empty, and that gossip shuts out for a second process of its id: without an address of anybody it
// would never be told that it is one too many.
func (p *Peers) LastHeard(id string) (string, bool) { return addressIn(&p.heard, id) }

func addressIn(m *sync.Map, id string) (string, bool) {
	addr, _ := m.Load(id)
	text, _ := addr.(string)
	return text, text != ""
}
