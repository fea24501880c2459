package transport

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/lease"
)

// GroupTransport is the transport of one Raft instance. Besides carrying its RPCs (rpc.go, serve.go), it decides when the
// replica may vote, by the embargo and the tail guard, and when it may act as the leader, by the lease. doc.go explains
// these. A restarted instance needs a new GroupTransport, whose embargo starts again.
type GroupTransport struct {
	transport *Transport
	cfg       GroupConfig
	consumer  chan raft.RPC
	closed    chan struct{}
	wake      chan struct{} // the voters changed
	// gate is a lock that is held from passing an RPC to Raft until its reply, so that state.leader is current when a
	// TimeoutNow is checked. It is a channel so that waiters can give up.
	gate  chan struct{}
	users sync.WaitGroup // calls in progress; see beginUse
	lease atomic.Pointer[leaseView]

	mu    sync.Mutex
	state struct { // guarded by mu
		closing bool
		embargo *embargo
		tail    *tailGuard // nil once the end of the log is confirmed
		lease   *lease.Lease
		// written holds, for each transfer whose request was queued, the serial of its connection.
		written      map[lease.Token]uint64
		peers        map[raft.ServerAddress]*peerState
		term         uint64 // of the newest append sent
		leader       leaderState
		takeoverTerm uint64 // after a TimeoutNow, appends of this term and older are not acknowledged; see serveAppend
		takingOver   bool   // takeoverTerm is set
		promise      promise
	}
}

// leaderState is the leader of the last append that Raft accepted, and the connection on which that came.
type leaderState struct {
	addr raft.ServerAddress
	term uint64
	conn *conn
}

// leaseView is a copy of the lease that can be read without a lock.
type leaseView struct {
	term  uint64
	until time.Duration
	ok    bool
}

var (
	_ raft.Transport   = (*GroupTransport)(nil)
	_ raft.WithPreVote = (*GroupTransport)(nil)
	_ raft.WithClose   = (*GroupTransport)(nil)
)

// Group creates the transport of a group's new Raft instance. It fails with ErrGroupExists while an earlier one is
// open, and with ErrQuarantined if the group is quarantined.
func (t *Transport) Group(cfg GroupConfig) (*GroupTransport, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(t.cfg.NodeID); err != nil {
		return nil, err
	}
	g := &GroupTransport{
		transport: t, cfg: cfg,
		consumer: make(chan raft.RPC), closed: make(chan struct{}),
		wake: make(chan struct{}, 1), gate: make(chan struct{}, 1),
	}
	g.state.embargo = newEmbargo(cfg.Boottime(), t.cfg.Embargo, string(cfg.Local))
	g.state.lease = lease.New(t.cfg.HeartbeatTimeout)
	g.state.written = map[lease.Token]uint64{}
	g.state.peers = map[raft.ServerAddress]*peerState{}
	if cfg.Tail != nil {
		g.state.tail = newTailGuard(cfg.Tail.Wait, string(cfg.Local))
	}
	if len(cfg.Voters) > 0 {
		g.SetVoters(cfg.Voters)
	}
	g.publishLease()
	t.mu.Lock()
	reason, quarantined := t.state.quarantine[cfg.ID]
	_, exists := t.state.groups[cfg.ID]
	switch {
	case quarantined:
		t.mu.Unlock()
		return nil, fmt.Errorf("%w: group %d: %s", ErrQuarantined, cfg.ID, reason)
	case exists:
		t.mu.Unlock()
		return nil, fmt.Errorf("%w: group %d", ErrGroupExists, cfg.ID)
	case t.state.stopped:
		t.mu.Unlock()
		return nil, ErrClosed
	}
	t.state.groups[cfg.ID] = g
	t.mu.Unlock()
	t.spawn(g.exchangeHellos)
	return g, nil
}

// Close ends the group's requests, and waits until none is in progress and no method of its Source is running. Raft
// calls it after its shutdown. Calling it earlier keeps that shutdown from waiting for peers. It is idempotent.
func (g *GroupTransport) Close() error {
	g.mu.Lock()
	first := !g.state.closing
	g.state.closing = true
	g.mu.Unlock()
	if first {
		close(g.closed)
	}
	g.users.Wait()
	g.dropHellos()
	g.transport.mu.Lock()
	defer g.transport.mu.Unlock()
	if g.transport.state.groups[g.cfg.ID] == g {
		delete(g.transport.state.groups, g.cfg.ID)
	}
	return nil
}

// beginUse makes Close wait until endUse is called. It returns false if the group is already closing.
func (g *GroupTransport) beginUse() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state.closing {
		return false
	}
	g.users.Add(1)
	return true
}

func (g *GroupTransport) endUse() { g.users.Done() }

// lockGate acquires g.gate. It returns false if the group is closed, or giveUp is ready, first.
func (g *GroupTransport) lockGate(giveUp <-chan struct{}) bool {
	select {
	case g.gate <- struct{}{}:
		return true
	case <-g.closed:
		return false
	case <-giveUp:
		return false
	}
}

func (g *GroupTransport) unlockGate() { <-g.gate }

// Consumer returns the channel of RPCs for Raft, including heartbeats.
func (g *GroupTransport) Consumer() <-chan raft.RPC { return g.consumer }

// LocalAddr returns this replica's address.
func (g *GroupTransport) LocalAddr() raft.ServerAddress { return g.cfg.Local }

// EncodePeer returns the address unchanged, because it is a name and not a network address.
func (g *GroupTransport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(addr)
}

// DecodePeer is the inverse of EncodePeer.
func (g *GroupTransport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler does nothing: heartbeats that are handled beside Raft's main
// loop can change the term under it and make replicas diverge.
func (g *GroupTransport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntriesPipeline always returns raft.ErrPipelineReplicationNotSupported: in a pipeline, one rejection can leave
// a follower without entries forever.
func (g *GroupTransport) AppendEntriesPipeline(
	raft.ServerID,
	raft.ServerAddress,
) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// SetVoters replaces the voters of the latest configuration, committed or not. The
// owner calls it before Raft starts and after every change.
func (g *GroupTransport) SetVoters(voters []raft.ServerAddress) {
	names := make([]string, len(voters))
	for i, v := range voters {
		names[i] = string(v)
	}
	g.mu.Lock()
	g.state.embargo.setVoters(names)
	if g.state.tail != nil {
		g.state.tail.setVoters(g.cfg.Boottime(), names)
	}
	g.state.lease.SetVoters(string(g.cfg.Local), names)
	g.publishLease()
	g.mu.Unlock()
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// publishLease makes the lease visible to readers; g.mu is held.
func (g *GroupTransport) publishLease() {
	until, ok := g.state.lease.Until()
	g.lease.Store(&leaseView{term: g.state.term, until: until, ok: ok})
}

// LeaseValid reports whether this replica, as the leader of term, can be sure that no other has been elected. It takes
// no lock. Call it right before acting as the leader, after checking that Raft leads in term.
func (g *GroupTransport) LeaseValid(term uint64) bool {
	v := g.lease.Load()
	if !v.ok || (v.until != lease.Always && v.term != term) {
		return false
	}
	return g.cfg.BoottimeCeiling() < v.until
}

// Lease returns the state of the lease. If it is void for longer than two election timeouts, the owner restarts the
// Raft instance.
func (g *GroupTransport) Lease() lease.Status {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.lease.Status(g.cfg.Boottime())
}

// mayVote reports whether the embargo is over.
func (g *GroupTransport) mayVote() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.embargo.liftIfDue(g.cfg.Boottime())
}

// acceptHello has the Source check a peer's hello, and records the result for the embargo and the tail guard.
func (g *GroupTransport) acceptHello(peer raft.ServerAddress, h Hello) error {
	err := g.cfg.Source.CheckHello(peer, h)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		g.transport.counters.HelloRefused.Add(1)
		g.state.embargo.forgetHello(string(peer))
		return fmt.Errorf("%w: %s: %w", ErrHello, peer, err)
	}
	g.state.embargo.recordHello(string(peer))
	if g.state.tail != nil {
		g.state.tail.recordHello(g.cfg.Boottime(), string(peer), endOf(h))
	}
	return nil
}

// forgetOlderLeader forgets a leader of an older term. Call it before Raft learns of term.
func (g *GroupTransport) forgetOlderLeader(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if term > g.state.leader.term {
		g.setLeader(leaderState{})
	}
}

// recordLeader records that Raft accepted an append of term from leader.
func (g *GroupTransport) recordLeader(c *conn, leader raft.ServerAddress, term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.setLeader(leaderState{addr: leader, term: term, conn: c})
}

// forgetLeader is called when this replica requests votes, and so follows no leader.
func (g *GroupTransport) forgetLeader() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.setLeader(leaderState{})
}

func (g *GroupTransport) setLeader(l leaderState) {
	g.state.leader = l
	g.state.embargo.setLeader(string(l.addr))
}

// ledBy reports whether from is the leader of term, and its appends arrive on c.
func (g *GroupTransport) ledBy(c *conn, from raft.ServerAddress, term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.leader == leaderState{addr: from, term: term, conn: c}
}

// beginTakeover records a TimeoutNow from the leader of term. Appends of that term and older ones are no longer
// acknowledged.
func (g *GroupTransport) beginTakeover(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state.takeoverTerm, g.state.takingOver = max(g.state.takeoverTerm, term), true
}

func (g *GroupTransport) isTakingOver(term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.takingOver && term <= g.state.takeoverTerm
}

// peerStateOf returns the state of a replica; g.mu is held.
func (g *GroupTransport) peerStateOf(addr raft.ServerAddress) *peerState {
	p := g.state.peers[addr]
	if p == nil {
		p = &peerState{appendSlot: make(chan struct{}, 1), heartbeatSlot: make(chan struct{}, 1)}
		g.state.peers[addr] = p
	}
	return p
}

// exchangeHellos keeps requesting hellos from the voters until the embargo is over and the tail is confirmed. Without a
// leader, nothing else would cause the exchange.
func (g *GroupTransport) exchangeHellos(ctx context.Context) {
	every := time.NewTicker(g.transport.cfg.HeartbeatTimeout / 4)
	defer every.Stop()
	finished := make(chan string, maxHelloRequests)
	asking := map[string]bool{}
	for {
		for _, v := range append(g.votersWithoutHello(), g.tailVotersToAsk()...) {
			if asking[v] || len(asking) == maxHelloRequests {
				continue
			}
			asking[v] = true
			g.transport.spawn(func(context.Context) {
				g.askHello(raft.ServerAddress(v))
				finished <- v
			})
		}
		select {
		case v := <-finished:
			delete(asking, v)
			select { // no faster than the ticker
			case <-every.C:
			case <-g.closed:
				return
			case <-ctx.Done():
				return
			}
		case <-every.C:
		case <-g.wake:
		case <-g.closed:
			return
		case <-ctx.Done():
			return
		}
		if g.mayVote() && !g.tailUnconfirmed() {
			return
		}
	}
}

// maxHelloRequests bounds the concurrent requests of exchangeHellos.
const maxHelloRequests = 16

// votersWithoutHello returns the voters on other nodes with which no hellos were exchanged. It skips this node, because
// a new replica that replays the log may pass a configuration with its predecessor.
func (g *GroupTransport) votersWithoutHello() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []string
	for _, v := range g.state.embargo.voters {
		if node, _ := NodeOf(raft.ServerAddress(v)); node != g.transport.cfg.NodeID && !g.state.embargo.hellos[v] {
			out = append(out, v)
		}
	}
	return out
}

func (g *GroupTransport) askHello(peer raft.ServerAddress) {
	if !g.beginUse() {
		return
	}
	defer g.endUse()
	w, stop := newWait(g.transport.cfg.HeartbeatTimeout, g.closed)
	defer stop()
	if node, err := NodeOf(peer); err == nil && g.tailUnconfirmed() {
		if c := g.transport.linkTo(node).current(); c != nil {
			c.forgetHello(g, peer) // forces a new exchange; see tailVotersToAsk
		}
	}
	_, err := g.connectWithHello(peer, w) // acceptHello records a hello that arrives
	g.recordOutOfService(peer, err)
}
