package transport

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/lease"
)

// Progress is what a leader knows of one replica.
type Progress struct {
	Address raft.ServerAddress
	// Match is the last index that the replica acknowledged in the current term; 0 = none yet.
	Match uint64
	// Sent is when (CLOCK_BOOTTIME) the newest acknowledged append or heartbeat was
	// sent; 0 = none in the current term.
	Sent time.Duration
	// Contact is when the replica last replied to anything; zero = never.
	Contact time.Time
	// OutOfService means that since Contact its node has reported that it does not serve this replica: the group is
	// quarantined there, or the node has a different replica of it.
	OutOfService bool
	// SnapshotSent is how many of the SnapshotSize bytes of a snapshot it has acknowledged. Both are 0 unless it is being
	// sent one.
	SnapshotSent, SnapshotSize int64
}

// Progress returns what is known of each replica that was ever contacted, by address.
func (g *GroupTransport) Progress() []Progress {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := make([]Progress, 0, len(g.state.peers))
	for addr, p := range g.state.peers {
		out = append(out, Progress{
			Address: addr, Match: p.match, Sent: p.sent, Contact: p.contact, OutOfService: p.outOfService,
			SnapshotSent: p.snapshotSent, SnapshotSize: p.snapshotSize,
		})
	}
	slices.SortFunc(out, func(a, b Progress) int { return cmp.Compare(a.Address, b.Address) })
	return out
}

// peerState is what this leader knows of one replica in the current term.
type peerState struct {
	appendSlot, heartbeatSlot chan struct{} // locks that allow one request of each kind at a time
	early                     earlyAppend   // guarded by appendSlot
	match                     uint64
	sent                      time.Duration // send time (BOOTTIME) of the newest acknowledged append
	acked                     bool          // sent is set
	contact                   time.Time
	outOfService              bool
	snapshotSent              int64
	snapshotSize              int64
}

// enterTerm resets the lease and the followers' progress if term is new. g.mu is held.
func (g *GroupTransport) enterTerm(term uint64) {
	if term <= g.state.term {
		return
	}
	g.state.term = term
	g.state.lease.Enter(term)
	clear(g.state.written)
	for _, p := range g.state.peers {
		p.match = 0
		p.sent, p.acked = 0, false
	}
	g.publishLease()
}

// transfersBefore returns the open leadership transfers to addr whose TimeoutNow precedes any frame that is queued on c
// now. They were queued on c itself, or on an earlier connection, which the peer drained before it welcomed c.
func (g *GroupTransport) transfersBefore(addr raft.ServerAddress, c *conn) []lease.Token {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []lease.Token
	for _, t := range g.state.lease.Open(string(addr)) {
		if serial, ok := g.state.written[t]; ok && serial <= c.serial {
			out = append(out, t)
		}
	}
	return out
}

// recordFailedAppend marks a replica as out of service if its node says so. Decisions about the group's majority must
// know at once that it will never reply, and not only when its last reply has grown old.
func (g *GroupTransport) recordFailedAppend(addr raft.ServerAddress, err error) {
	if !isOutOfService(err) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.peerStateOf(addr).outOfService = true
}

// isOutOfService reports whether err says that the peer's node does not serve the replica that was addressed.
func isOutOfService(err error) bool {
	r, ok := errors.AsType[*rejectionError](err)
	return ok && (r.status == statusQuarantine || r.status == statusReceiver)
}

// recordContact records that the replica has just replied. g.mu is held.
func (p *peerState) recordContact() { p.contact, p.outOfService = time.Now(), false }

// recordAppendReply updates the follower's progress and the lease, and reports whether the follower accepted the append
// in the current term. sent is the append's send time. earlierTransfers are the leadership transfers that were queued
// before the append. Its acceptance closes them.
func (g *GroupTransport) recordAppendReply(
	addr raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
	sent time.Duration, earlierTransfers []lease.Token,
) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.peerStateOf(addr)
	p.recordContact()
	if args.Term != g.state.term || resp.Term != args.Term || !resp.Success {
		return false
	}
	if !isHeartbeat(args) {
		p.match = max(p.match, lastOf(args))
	}
	if !p.acked || sent > p.sent {
		p.sent, p.acked = sent, true
	}
	g.state.lease.Acked(string(addr), args.Term, sent)
	for _, t := range earlierTransfers {
		g.state.lease.Settle(t)
		delete(g.state.written, t)
	}
	g.publishLease()
	return true
}

// recordInstallProgress records the progress of a snapshot transfer; a size of 0 ends it.
func (g *GroupTransport) recordInstallProgress(addr raft.ServerAddress, sent, size int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.peerStateOf(addr)
	p.snapshotSent, p.snapshotSize = sent, size
}

// recordInstallReply updates the follower's progress after a snapshot transfer.
func (g *GroupTransport) recordInstallReply(
	addr raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.peerStateOf(addr)
	p.recordContact()
	if resp.Success && resp.Term == args.Term && args.Term == g.state.term {
		p.match = max(p.match, args.LastLogIndex)
	}
}
