package cluster

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/config"
)

// Peers holds the other nodes' addresses from gossip and the settings. It does not depend on the Raft host, which needs
// addresses while it opens. It is safe for concurrent use.
type Peers struct {
	self  string
	fixed map[string]string // Raft addresses of a fixed membership

	gossip   atomic.Pointer[discovery.Discovery]
	members  atomic.Pointer[[]discovery.Member]
	reported sync.Map // node ID to the Raft address that it reported, for members without a leader
	gossiped sync.Map // node ID to its last Raft address in gossip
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
			p.gossiped.Store(m.NodeID, m.Tags.RaftAddr)
		}
	}
}

// SetAddress records the Raft address that a node has reported itself.
func (p *Peers) SetAddress(id, addr string) { p.reported.Store(id, addr) }

// Remember gives LastHeard a stored Raft address of a node, unless gossip has had one.
func (p *Peers) Remember(id, addr string) { p.gossiped.LoadOrStore(id, addr) }

// Retain drops the addresses of all nodes but those that the cluster has a record of. nil means that the records may
// be stale, and drops nothing.
func (p *Peers) Retain(recorded map[string]bool) {
	if recorded == nil {
		p.recorded.Store(nil)
		return
	}
	p.recorded.Store(&recorded)
	for _, addresses := range []*sync.Map{&p.reported, &p.gossiped} {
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

// NodeAt returns the ID of the member with a gossip address. It returns any other text unchanged.
func (p *Peers) NodeAt(addr string) string {
	for _, m := range p.Members() {
		if m.Addr.String() == addr {
			return m.NodeID
		}
	}
	return addr
}

// Live returns the IDs of the nodes that are alive in gossip or listed in --peers.
func (p *Peers) Live() []string {
	var out []string
	for _, m := range p.Members() {
		if m.Status == discovery.Alive {
			out = append(out, m.NodeID)
		}
	}
	return slices.AppendSeq(out, maps.Keys(p.fixed))
}

// SeesMember reports whether gossip knows a node that belongs to a cluster.
func (p *Peers) SeesMember() bool {
	return slices.ContainsFunc(p.Members(), func(m discovery.Member) bool {
		return m.Status == discovery.Alive && m.Tags.ClusterID != ""
	})
}

// Resolve returns a node's Raft address from gossip, from --peers, or from the node's own report. The report matters
// after a change of address, which gossip accepts only once the old address has been dead for a while. For a node that
// is no longer alive in gossip, the caller tries the registry and then LastHeard.
func (p *Peers) Resolve(id string) (string, bool) {
	for _, m := range p.Members() {
		if m.NodeID == id && m.Status == discovery.Alive && m.Tags.RaftAddr != "" {
			return m.Tags.RaftAddr, true
		}
	}
	if addr, ok := p.fixed[id]; ok {
		return addr, true
	}
	return addressIn(&p.reported, id)
}

// LastHeard returns a node's last Raft address in gossip. A new process with a duplicate node ID has an empty registry
// and is rejected by gossip. Without this address it could not reach a peer that reports the duplicate.
func (p *Peers) LastHeard(id string) (string, bool) { return addressIn(&p.gossiped, id) }

func addressIn(m *sync.Map, id string) (string, bool) {
	addr, _ := m.Load(id)
	text, _ := addr.(string)
	return text, text != ""
}
