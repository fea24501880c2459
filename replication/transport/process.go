package transport

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"go.uber.org/zap"
)

// This file detects two live processes with one node ID. The first half rejects a peer's second process. The second half
// notices that this process is the one being rejected (Twin).

// process is the one process of a peer that this node talks to. While it is live, another process with the same node ID
// is rejected: the two could vote for different candidates in one term.
type process struct {
	boot uint64
	// conns are its connections, dialled and accepted. pruneConns removes the closed ones.
	conns      map[*conn]struct{}
	challenger challenger
}

// challenger is another process with the same node ID that is trying to replace the current one.
type challenger struct {
	boot        uint64
	first, last time.Duration // uptimes of the first and the latest of its uninterrupted attempts
}

// duplicateIDError is ErrTwin with the node ID and the address of the live process.
type duplicateIDError struct{ node, at string }

// Error names the node and the address.
func (e *duplicateIDError) Error() string {
	return fmt.Sprintf("%v: %s is already connected at %s", ErrTwin, e.node, e.at)
}

// Unwrap returns ErrTwin.
func (*duplicateIDError) Unwrap() error { return ErrTwin }

var errReplacedProcess = errors.New("another process with this node id has replaced this one")

// pruneConns drops the closed connections of the process. It returns when a whole frame last arrived on an open one, and
// the process's address. ok is false if no connection is open.
func (p *process) pruneConns() (at time.Duration, where net.Addr, ok bool) {
	for c := range p.conns {
		if !c.alive() {
			delete(p.conns, c)
			continue
		}
		at = max(at, time.Duration(c.received.Load()))
		if where == nil || c.dialer { // a dialled address is the one that the peer listens on
			where = c.netConn.RemoteAddr()
		}
		ok = true
	}
	return at, where, ok
}

// challenge records an attempt by the process boot, and reports whether it may replace the current one, which was
// last heard at heard. The challenger must also have been trying for a while: after a pause of this node, it may be
// seen first although frames of the current process are waiting to be read.
func (p *process) challenge(boot uint64, now, heard, silence time.Duration) bool {
	r := &p.challenger
	if r.boot != boot || now-r.last > silence/2 {
		*r = challenger{boot: boot, first: now}
	}
	r.last = now
	return now-heard > silence && now-r.first > silence/2
}

// claimNodeID adds c to its peer's current process. c's process becomes the current one if there is none, or if the
// current one is disconnected or silent. In that case old holds the previous process's connections, which the caller
// must close. It returns ErrTwin if another process is live. t.mu is held.
func (t *Transport) claimNodeID(c *conn) (old []*conn, err error) {
	p := t.state.processes[c.peer]
	if p != nil && p.boot != c.boot {
		now := t.uptime()
		if at, where, ok := p.pruneConns(); ok && !p.challenge(c.boot, now, at, t.cfg.ProcessSilence) {
			t.counters.TwinsRefused.Add(1)
			return nil, &duplicateIDError{node: c.peer, at: where.String()}
		}
		old = slices.Collect(maps.Keys(p.conns))
		if len(old) > 0 {
			t.counters.TwinsReplaced.Add(1)
		}
		p = nil
	}
	if p == nil {
		t.forgetProcesses()
		p = &process{boot: c.boot, conns: make(map[*conn]struct{})}
		t.state.processes[c.peer] = p
	}
	p.pruneConns()
	p.conns[c] = struct{}{}
	return old, nil
}

// forgetProcesses drops the processes that have no connection any more. t.mu is held.
func (t *Transport) forgetProcesses() {
	for node, p := range t.state.processes {
		if _, _, ok := p.pruneConns(); !ok {
			delete(t.state.processes, node)
		}
	}
}

// claimDialled is claimNodeID for a connection that this node dialled.
func (t *Transport) claimDialled(c *conn) error {
	t.mu.Lock()
	old, err := t.claimNodeID(c)
	t.mu.Unlock()
	t.closeReplaced(old)
	return err
}

// closeReplaced closes the connections of a process that another one has replaced.
func (t *Transport) closeReplaced(old []*conn) {
	for _, c := range old {
		t.log.Warn("a new process has replaced an unresponsive one with the same node id",
			zap.String("peer", c.peer), zap.Stringer("silent", c.netConn.RemoteAddr()))
		c.close(errReplacedProcess)
	}
}

const (
	// minDuplicateRejections is how often a peer must have rejected this process before Twin reports it.
	minDuplicateRejections = 5
	// maxRejectionGap is the longest pause between two rejections that count together. During a longer one, a node may
	// have been restarted, or this process may have been paused.
	maxRejectionGap = 5 * time.Second
)

// duplicateRejections counts how often one peer has rejected this process because another has its node ID.
type duplicateRejections struct {
	count       int
	first, last time.Duration // uptimes
	other       string
}

// Twin describes the other of two live processes with this node's ID.
type Twin struct {
	// Peer is the node that is connected to the other process, and rejects this one.
	Peer string
	// Other is the address of the other process, as Peer sees it.
	Other string
}

// Twin returns true if a peer has rejected this process for Config.TwinPatience because it is connected to another one
// with this node's ID. The caller decides whether to exit: a process that the rest of the cluster accepts may continue.
// The transport keeps trying, and the result becomes false again once that peer accepts this process.
func (t *Transport) Twin() (Twin, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for peer, r := range t.state.rejections {
		recent := t.uptime()-r.last <= maxRejectionGap
		if recent && r.count >= minDuplicateRejections && r.last-r.first >= t.cfg.TwinPatience {
			return Twin{Peer: peer, Other: r.other}, true
		}
	}
	return Twin{}, false
}

// recordDuplicateRejection records that peer rejected this process in favour of the one at the address other.
func (t *Transport) recordDuplicateRejection(peer, other string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.uptime()
	r := t.state.rejections[peer]
	if r == nil || now-r.last > maxRejectionGap {
		r = &duplicateRejections{first: now}
		t.state.rejections[peer] = r
	}
	r.count++
	r.last, r.other = now, other
}

// clearDuplicateRejections records that peer has accepted this process.
func (t *Transport) clearDuplicateRejections(peer string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.state.rejections, peer)
}

// Meet starts a dial to a node to which no connection is open, and does not wait for it. A duplicate node ID is
// detected only by a peer that both processes contact. Meet does nothing right after a failed dial.
func (t *Transport) Meet(node string) { t.linkTo(node).dialIfIdle() }

func (l *link) dialIfIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	connected := l.state.conn != nil && l.state.conn.alive()
	pausing := l.state.err != nil && l.transport.uptime() < l.state.retry
	if connected || l.state.dialing != nil || pausing {
		return
	}
	l.startDial()
}
