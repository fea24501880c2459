package transport

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// This file keeps a slow log write from causing an election. A follower whose Raft is blocked in a write acknowledges
// heartbeats without Raft, and a leader keeps sending them during its own write. Both stop at stallLimit.

// stallLimit, 5.5 heartbeat timeouts, is how long a log write may take before its replica stops supporting the current
// leader. An election fails the publishes in flight and takes up to three heartbeat timeouts, so it is better to wait for a
// disk that pauses.
func (g *GroupTransport) stallLimit() time.Duration { return g.transport.cfg.HeartbeatTimeout * 11 / 2 }

// checkStall returns ErrStalled if this leader's log write has exceeded the limit. Its heartbeats would otherwise keep the
// followers from electing another leader.
func (g *GroupTransport) checkStall() error {
	since, inFlight := g.cfg.Stall()
	if !inFlight {
		return nil
	}
	if d := time.Since(since); d > g.stallLimit() {
		g.transport.counters.Stalled.Add(1)
		return fmt.Errorf("%w: for %v", ErrStalled, d)
	}
	return nil
}

// promise records the last heartbeat that was acknowledged without Raft. The leader's lease depends on this replica not
// supporting another candidate until the given time. Raft does not know of that heartbeat, so the transport enforces it.
type promise struct {
	leader raft.ServerAddress
	until  time.Duration // on CLOCK_BOOTTIME
}

// promisedAgainst reports whether a promise forbids a vote for the candidate. Votes of a leadership transfer need not
// ask, because the leader has given up its lease for them.
func (g *GroupTransport) promisedAgainst(candidate raft.ServerAddress) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.state.promise
	return p.leader != "" && p.leader != candidate && g.cfg.Boottime() < p.until
}

// makePromise extends the promise to a leader, if Raft has accepted that leader and this replica is not taking over.
func (g *GroupTransport) makePromise(l leaderState) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	alreadyTakingOver := g.state.takingOver && l.term <= g.state.takeoverTerm
	if g.state.leader != l || alreadyTakingOver {
		return false
	}
	g.state.promise = promise{leader: l.addr, until: g.cfg.Boottime() + g.transport.cfg.HeartbeatTimeout}
	return true
}

// callRaftAppend is callRaft for an append. Raft handles nothing else while it writes the entries, so this acknowledges
// the heartbeats that arrive meanwhile. It stops doing so at the first other frame: a heartbeat must not overtake a
// TimeoutNow.
func (c *conn) callRaftAppend(w *worker, a *raft.AppendEntriesRequest) (any, error) {
	g := w.group
	if isHeartbeat(a) {
		return c.callRaft(g, a)
	}
	reply, err := c.submitToRaft(g, a)
	if err != nil {
		return nil, err
	}
	began, frames := time.Now(), w.frames
	for {
		select {
		case r := <-reply:
			return r.Response, r.Error
		case f := <-frames:
			if time.Since(began) > g.stallLimit() || !c.acknowledgeHeartbeat(w, f, a.Term) {
				w.next, frames = &f, nil
			}
		case <-g.closed:
			return nil, ErrClosed
		case <-c.done:
			return nil, c.lostError()
		}
	}
}

// acknowledgeHeartbeat replies to f without Raft if it is a heartbeat of the current leader in the given term.
func (c *conn) acknowledgeHeartbeat(w *worker, f frame, term uint64) bool {
	if f.typ != frameAppend {
		return false
	}
	g, d := w.group, decoder{rest: f.payload}
	r, a, _ := d.appendEntries()
	isLeaderHeartbeat := d.end() == nil && isHeartbeat(a) && a.Term == term &&
		r.to == g.cfg.Local && string(r.from) == w.from
	if !isLeaderHeartbeat || !g.makePromise(leaderState{addr: r.from, term: term, conn: c}) {
		return false
	}
	// Raft ignores LastLog in the reply to a heartbeat.
	c.replyToAppend(g, f, &raft.AppendEntriesResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: r.version}, Term: term, Success: true,
	})
	return true
}
