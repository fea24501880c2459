package discovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

// maxConflicts bounds the rejections, and the disputes, that the gate remembers. Further rejections are only logged.
const maxConflicts = 64

// A Conflict is a problem that an operator must resolve: two live nodes with one ID, or a foreign node that was
// rejected. A foreign node belongs to another cluster or is not a Holdfast node.
type Conflict struct {
	// NodeID is the disputed ID, or the ID of the rejected node.
	NodeID string
	// Addr is the gossip address that this node has for NodeID. It is zero for a foreign node.
	Addr netip.AddrPort
	// Other is the address of the second node with the ID, or of the foreign node.
	Other netip.AddrPort
	// Reason says in a sentence what is wrong.
	Reason string
	// First and Last are when this node noticed it first and last.
	First, Last time.Time
}

// A gate is the admission check of gossip: it decides which nodes memberlist may add. memberlist calls NotifyAlive
// under its lock, where the gate must neither call memberlist nor wait. The gate therefore works on its own copy of the
// live members.
type gate struct {
	self nodeAt
	log  *libraryLog
	// probe reports whether a live node with this name replies at an address. It waits for up to a probe timeout, so
	// NotifyAlive must not use it.
	probe func(name string, at netip.AddrPort) bool
	// changed is called, without a lock, when conflicts may have changed.
	changed func()
	// keepFor is how long a rejection or an unverified dispute is remembered after its latest occurrence.
	keepFor time.Duration

	mu         sync.Mutex
	cluster    string               // own cluster id; guarded by mu, as all below
	live       map[string]liveNode  // the other live members, from setLiveMembers
	rejections map[nodeAt]*Conflict // foreign nodes
	disputes   map[nodeAt]*dispute  // second addresses of a node ID
	moved      bool                 // peers have another address for this node's ID
	admitted   bool                 // this node has merged with live peers that had no other address for its ID
}

// A nodeAt is a node ID together with an address that gossip gives for it.
type nodeAt struct {
	name string
	addr netip.AddrPort
}

// A liveNode is the part of a Member that the gate needs.
type liveNode struct {
	addr    netip.AddrPort
	cluster string
}

// A dispute records that gossip gave a second address for a node ID that is known at the address holder. Usually the
// node has moved. It is a Conflict only while both addresses reply.
type dispute struct {
	holder   netip.AddrPort
	first    time.Time
	last     time.Time // of the latest claim
	verified bool      // both addresses replied at the latest check
}

// setLiveMembers replaces the gate's copy of the other live members.
func (g *gate) setLiveMembers(members []Member) {
	live := make(map[string]liveNode, len(members))
	for i := range members {
		if m := &members[i]; m.Status == Alive && m.NodeID != g.self.name {
			live[m.NodeID] = liveNode{addr: m.Addr, cluster: m.Tags.ClusterID}
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.live = live
}

// setCluster sets this node's own cluster ID.
func (g *gate) setCluster(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cluster = id
}

// requiredCluster returns the cluster ID that a joining node must match, or "" if any is accepted. The caller holds mu.
func (g *gate) requiredCluster() string {
	if g.cluster != "" {
		return g.cluster
	}
	for _, n := range g.live {
		if n.cluster != "" {
			return n.cluster
		}
	}
	return ""
}

// NotifyAlive implements memberlist.AliveDelegate: an error keeps the node out. It is called with memberlist's lock
// held, for every message that a node is alive, beginning with this node's own.
func (g *gate) NotifyAlive(n *memberlist.Node) error {
	at := nodeAt{n.Name, addrPort(n.Addr, n.Port)}
	if at.name == g.self.name {
		if at.addr != g.self.addr {
			g.recordDispute(at, g.self.addr)
		}
		return nil // memberlist refutes wrong claims about this node
	}
	if err := checkIdentity(n, at.addr); err != nil {
		return g.rejectNode(at, err)
	}
	tags, err := decodeMeta(n.Name, n.Meta)
	if err != nil {
		return g.rejectNode(at, err)
	}
	g.mu.Lock()
	want := g.requiredCluster()
	holder, known := g.live[at.name]
	g.mu.Unlock()
	if err := checkSameCluster(at.name, tags.ClusterID, want); err != nil {
		return g.rejectNode(at, err)
	}
	if known && holder.addr != at.addr {
		g.recordDispute(at, holder.addr) // memberlist keeps the holder while it lives
	}
	return nil
}

// NotifyMerge implements memberlist.MergeDelegate: an error cancels a join, whichever side began it. nodes are all the
// members that the other side knows. No lock is held.
func (g *gate) NotifyMerge(nodes []*memberlist.Node) error {
	g.mu.Lock()
	want := g.requiredCluster()
	live := g.live
	g.mu.Unlock()
	hasLivePeers, listedElsewhere := false, false
	for _, n := range nodes {
		at := nodeAt{n.Name, addrPort(n.Addr, n.Port)}
		if at.name == g.self.name {
			listedElsewhere = at.addr != g.self.addr
			g.setMoved(listedElsewhere)
		}
		if n.State != memberlist.StateAlive && n.State != memberlist.StateSuspect {
			continue // the identity of a dead or departed node does not matter
		}
		tags, err := decodeMeta(n.Name, n.Meta)
		if err == nil && at.name != g.self.name {
			err = checkSameCluster(at.name, tags.ClusterID, want)
		}
		if err != nil && tags.Expect == 1 && countMembers(nodes, tags.ClusterID) == 1 {
			err = fmt.Errorf("%w; %s", err, describeLoneNode(at.name))
		}
		if err != nil {
			return g.rejectNode(at, err)
		}
		if want == "" {
			want = tags.ClusterID
		}
		if err := g.probeDuplicateID(at, live); err != nil {
			return err
		}
		hasLivePeers = hasLivePeers || at.name != g.self.name
	}
	// A node with this ID at another address may just have replied too slowly to the probe.
	if hasLivePeers && !listedElsewhere {
		g.mu.Lock()
		g.admitted = true
		g.mu.Unlock()
	}
	return nil
}

// probeDuplicateID returns ErrNodeIDInUse if the other side of a merge has a node ID at a different address than this
// side, and both addresses reply. It records the dispute.
func (g *gate) probeDuplicateID(at nodeAt, live map[string]liveNode) error {
	holder := g.self.addr
	if at.name != g.self.name {
		n, known := live[at.name]
		if !known {
			return nil
		}
		holder = n.addr
	}
	if holder == at.addr {
		return nil
	}
	g.recordDispute(at, holder)
	if !g.verifyDispute(at) {
		return nil
	}
	return fmt.Errorf("%w: two live nodes have the node id %q, at %s and at %s: change one of them",
		ErrNodeIDInUse, at.name, holder, at.addr)
}

// checkIdentity validates a node's ID and address, which memberlist does not do.
func checkIdentity(n *memberlist.Node, addr netip.AddrPort) error {
	if !nodeIDPattern.MatchString(n.Name) || len(n.Name) > MaxNodeID || !addr.IsValid() {
		return fmt.Errorf("%w: %q at %s is not a valid node id and address", ErrOtherCluster, n.Name, addr)
	}
	return nil
}

// checkSameCluster returns ErrOtherCluster if two cluster IDs differ. An empty ID matches any other.
func checkSameCluster(name, got, want string) error {
	if got == "" || want == "" || got == want {
		return nil
	}
	return fmt.Errorf("%w: node %q belongs to cluster %q, this node to %q", ErrOtherCluster, name, got, want)
}

// rejectNode records and reports a foreign node, and returns why.
func (g *gate) rejectNode(at nodeAt, why error) error {
	now := time.Now()
	g.mu.Lock()
	c, known := g.rejections[at]
	if !known && len(g.rejections) < maxConflicts {
		c = &Conflict{NodeID: at.name, Other: at.addr, First: now}
		g.rejections[at] = c
	}
	if c != nil {
		c.Reason, c.Last = why.Error(), now
	}
	g.mu.Unlock()
	if !known || g.log.rejected != nil { // Config.Rejected counts every occurrence
		g.log.reportInvalid(at.addr.String(), why)
	}
	if !known {
		g.changed()
	}
	return why
}

// recordDispute records that gossip gave the address at for a node ID that is known at holder.
func (g *gate) recordDispute(at nodeAt, holder netip.AddrPort) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	d, known := g.disputes[at]
	if !known {
		if len(g.disputes) >= maxConflicts {
			return
		}
		d = &dispute{first: now}
		g.disputes[at] = d
	}
	d.holder, d.last = holder, now
}

// verifyDispute probes both addresses of a dispute, stores the result and reports whether both replied.
func (g *gate) verifyDispute(at nodeAt) bool {
	g.mu.Lock()
	d, ok := g.disputes[at]
	var holder netip.AddrPort
	if ok {
		holder = d.holder
	}
	g.mu.Unlock()
	if !ok {
		return false
	}
	bothReply := g.probe(at.name, at.addr) && (at.name == g.self.name || g.probe(at.name, holder))

	g.mu.Lock()
	changed := d.verified != bothReply
	d.verified = bothReply
	if bothReply {
		d.last = time.Now()
	}
	g.mu.Unlock()
	if changed && bothReply {
		g.log.logEntry(zap.ErrorLevel, "two live nodes have the same node id", zap.String("node", at.name),
			zap.Stringer("addr", holder), zap.Stringer("other", at.addr))
	}
	if changed {
		g.changed()
	}
	return bothReply
}

// recheckDisputes verifies every dispute again, and drops the expired records.
func (g *gate) recheckDisputes(ctx context.Context) {
	g.mu.Lock()
	open := slices.Collect(maps.Keys(g.disputes))
	g.mu.Unlock()
	for _, at := range open {
		if ctx.Err() != nil {
			return
		}
		g.verifyDispute(at)
	}
	if g.dropExpired(time.Now()) {
		g.changed()
	}
}

// dropExpired drops the rejections and unverified disputes that have not recurred for keepFor. It reports whether that
// changed the result of conflicts.
func (g *gate) dropExpired(now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := len(g.rejections)
	maps.DeleteFunc(g.rejections, func(_ nodeAt, c *Conflict) bool { return now.Sub(c.Last) > g.keepFor })
	maps.DeleteFunc(g.disputes, func(_ nodeAt, d *dispute) bool { return !d.verified && now.Sub(d.last) > g.keepFor })
	return len(g.rejections) != before
}

// conflicts returns the rejections and the verified disputes, sorted by node ID and address.
func (g *gate) conflicts() []Conflict {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []Conflict
	for _, c := range g.rejections {
		out = append(out, *c)
	}
	for at, d := range g.disputes {
		if d.verified {
			out = append(out, Conflict{
				NodeID: at.name, Addr: d.holder, Other: at.addr, First: d.first, Last: d.last,
				Reason: fmt.Sprintf("two live nodes have the node id %q", at.name),
			})
		}
	}
	slices.SortFunc(out, func(a, b Conflict) int {
		return cmp.Or(cmp.Compare(a.NodeID, b.NodeID), a.Other.Compare(b.Other))
	})
	return out
}

// hasMoved reports whether peers have another address for this node's ID, as they do for a while after its address has
// changed. The latest merge with a side that lists this node decides.
func (g *gate) hasMoved() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.moved
}

func (g *gate) setMoved(moved bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.moved = moved
}

// isDisplaced reports whether this node's ID belongs to another live node. A node that has been admitted owns its ID:
// in a later dispute, the other node is the newcomer.
func (g *gate) isDisplaced() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.admitted {
		return false
	}
	for at, d := range g.disputes {
		if at.name == g.self.name && d.verified {
			return true
		}
	}
	return false
}

// ownIDConflict returns the conflict about this node's own ID, if there is one and this node was never admitted.
func (g *gate) ownIDConflict() (Conflict, bool) {
	g.mu.Lock()
	admitted := g.admitted
	g.mu.Unlock()
	for _, c := range g.conflicts() {
		if !admitted && c.NodeID == g.self.name && c.Addr.IsValid() {
			return c, true
		}
	}
	return Conflict{}, false
}
