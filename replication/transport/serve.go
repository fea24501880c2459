package transport

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// This file serves the requests that rpc.go sends: it checks each frame, passes it to Raft, and sends Raft's reply.

// handleFrame serves one frame of a group on a control connection.
func (c *conn) handleFrame(w *worker, f frame) {
	g, st, text := c.transport.lookupGroup(f.group)
	if st == statusOK && !g.beginUse() {
		st = statusClosing
	}
	if st != statusOK {
		c.replyError(f, st, text)
		return
	}
	defer g.endUse()
	if f.typ == frameHello {
		w.group, w.from = nil, ""
		if from, ok := c.serveHello(g, f); ok {
			w.group, w.from = g, from
		}
		return
	}
	d := decoder{rest: f.payload}
	switch f.typ {
	case frameAppend:
		r, a, b := d.appendEntries()
		if c.admitFrame(w, g, f, &d, r) {
			c.serveAppend(w, f, a, b)
		}
	case frameVote:
		r, v := d.vote()
		if c.admitFrame(w, g, f, &d, r) {
			c.serveVote(g, f, v)
		}
	case framePreVote:
		r, v := d.preVote()
		if c.admitFrame(w, g, f, &d, r) {
			c.servePreVote(g, f, v)
		}
	case frameTimeout:
		r, term := d.timeoutNow()
		if c.admitFrame(w, g, f, &d, r) {
			c.serveTimeoutNow(g, f, r, term)
		}
	default:
		c.replyError(f, statusMalformed, "not a frame of a group")
	}
}

// admitFrame reports whether a frame was decoded completely, is addressed to this incarnation, and comes from the
// sender of the hello on this connection. Otherwise it replies with the reason, and closes the connection if the frame is
// malformed.
func (c *conn) admitFrame(w *worker, g *GroupTransport, f frame, d *decoder, r route) bool {
	if err := d.end(); err != nil {
		c.replyError(f, statusMalformed, err.Error())
		c.close(err)
		return false
	}
	switch {
	case r.to != g.cfg.Local:
		c.transport.counters.WrongReceiver.Add(1)
		c.replyError(f, statusReceiver, string(g.cfg.Local))
	case w.group != g:
		c.replyError(f, statusNeedHello, "")
	case string(r.from) != w.from:
		c.transport.counters.WrongSender.Add(1)
		c.replyError(f, statusSender, w.from)
	default:
		return true
	}
	return false
}

// serveHello checks a peer's hello and replies with this replica's. It returns the peer's address if the hello was
// accepted.
func (c *conn) serveHello(g *GroupTransport, f frame) (string, bool) {
	d := decoder{rest: f.payload}
	r, h := d.route(), d.hello()
	if err := d.end(); err != nil {
		c.replyError(f, statusMalformed, err.Error())
		c.close(err)
		return "", false
	}
	if r.to != g.cfg.Local {
		c.transport.counters.WrongReceiver.Add(1)
		c.replyError(f, statusReceiver, string(g.cfg.Local))
		return "", false
	}
	if node, err := NodeOf(r.from); err != nil || node != c.peer {
		c.transport.counters.WrongSender.Add(1)
		c.replyError(f, statusSender, c.peer)
		return "", false
	}
	own := g.cfg.Source.LocalHello()
	err := g.acceptHello(r.from, h)
	if err != nil && !errors.Is(err, ErrBelow) {
		c.replyError(f, statusHello, err.Error())
		return "", false
	}
	c.replyOK(f, frameSlack, func(b []byte) []byte { return appendHello(b, own) })
	if err != nil {
		return "", false // the peer finds the same from this hello; its frames are rejected in any case
	}
	return string(r.from), true
}

// callRaft passes an RPC to Raft and waits for its reply. The caller holds the group's gate.
func (c *conn) callRaft(g *GroupTransport, cmd any) (any, error) {
	ch, err := c.submitToRaft(g, cmd)
	if err != nil {
		return nil, err
	}
	select {
	case r := <-ch:
		return r.Response, r.Error
	case <-g.closed:
		return nil, ErrClosed
	case <-c.done:
		return nil, c.lostError()
	}
}

// submitToRaft returns once Raft has taken an RPC, with the channel of its reply.
func (c *conn) submitToRaft(g *GroupTransport, cmd any) (<-chan raft.RPCResponse, error) {
	ch := make(chan raft.RPCResponse, 1)
	select {
	case g.consumer <- raft.RPC{Command: cmd, RespChan: ch}:
		return ch, nil
	case <-g.closed:
		return nil, ErrClosed
	case <-c.done:
		return nil, c.lostError()
	}
}

// serveAppend passes an append or heartbeat to Raft, and replies once Raft has stored its entries.
func (c *conn) serveAppend(w *worker, f frame, a *raft.AppendEntriesRequest, b Beat) {
	g := w.group
	if !g.lockGate(c.done) {
		return
	}
	defer g.unlockGate()
	leader := raft.ServerAddress(a.Addr)
	g.forgetOlderLeader(a.Term)
	a.LeaderCommitIndex = commitOf(a)
	out, err := c.callRaftAppend(w, a)
	resp, ok := out.(*raft.AppendEntriesResponse)
	if err != nil || !ok {
		c.replyError(f, statusRemote, raftErrorText(err))
		return
	}
	if resp.Term == a.Term {
		g.recordLeader(c, leader, a.Term)
		g.cfg.Source.ObserveBeat(leader, true, b)
		g.followTail(leader, a.Term)
	}
	if resp.Success && g.isTakingOver(a.Term) {
		// That term's leader told this replica to take over, and it may still do so. An acknowledgement would let the
		// leader trust its lease again.
		c.replyError(f, statusRemote, "taking over the leadership")
		return
	}
	c.replyToAppend(g, f, resp)
}

func (c *conn) replyToAppend(g *GroupTransport, f frame, resp *raft.AppendEntriesResponse) {
	own := Beat{Wall: g.cfg.Source.LocalBeat().Wall}
	c.replyOK(f, smallFrame, func(b []byte) []byte { return appendAppendReply(b, resp, own) })
}

// raftErrorText returns the text for the peer when Raft gave no usable reply. Do not use it for a pre-vote: a candidate
// counts Raft's text for an unknown command as a granted one.
func raftErrorText(err error) string {
	if err == nil {
		return "no usable reply from Raft"
	}
	return "Raft replied: " + err.Error()
}

// rejectIfEmbargoed rejects a TimeoutNow during the embargo, and reports whether it did.
func (c *conn) rejectIfEmbargoed(g *GroupTransport, f frame) bool {
	if g.mayVote() {
		return false
	}
	c.transport.counters.VotesEmbargoed.Add(1)
	c.replyError(f, statusEmbargo, "")
	return true
}

func (c *conn) serveVote(g *GroupTransport, f frame, v *raft.RequestVoteRequest) {
	ok, skipped := g.maySupport(logEnd{term: v.LastLogTerm, index: v.LastLogIndex})
	if !ok {
		c.replyError(f, statusEmbargo, "")
		return
	}
	if !g.lockGate(c.done) {
		return
	}
	defer g.unlockGate()
	if !v.LeadershipTransfer && g.promisedAgainst(raft.ServerAddress(v.Addr)) {
		c.replyError(f, statusEmbargo, "")
		return
	}
	g.forgetOlderLeader(v.Term)
	out, err := c.callRaft(g, v)
	resp, ok := out.(*raft.RequestVoteResponse)
	if err != nil || !ok {
		c.replyError(f, statusRemote, raftErrorText(err))
		return
	}
	if resp.Granted {
		g.recordVote(v.Term, skipped)
	}
	b := ballot{version: resp.ProtocolVersion, term: resp.Term, granted: resp.Granted}
	c.replyOK(f, smallFrame, func(dst []byte) []byte { return appendBallot(dst, b) })
}

func (c *conn) servePreVote(g *GroupTransport, f frame, v *raft.RequestPreVoteRequest) {
	if ok, _ := g.maySupport(logEnd{term: v.LastLogTerm, index: v.LastLogIndex}); !ok {
		c.replyError(f, statusEmbargo, "")
		return
	}
	if !g.lockGate(c.done) {
		return
	}
	defer g.unlockGate()
	if g.promisedAgainst(raft.ServerAddress(v.Addr)) {
		c.replyError(f, statusEmbargo, "")
		return
	}
	out, err := c.callRaft(g, v)
	resp, ok := out.(*raft.RequestPreVoteResponse)
	if err != nil || !ok {
		c.replyError(f, statusRemote, "pre-vote failed")
		return
	}
	b := ballot{version: resp.ProtocolVersion, term: resp.Term, granted: resp.Granted}
	c.replyOK(f, smallFrame, func(dst []byte) []byte { return appendBallot(dst, b) })
}

// serveTimeoutNow starts an election, if the request comes from the current leader, in the term and on the connection
// of its appends.
func (c *conn) serveTimeoutNow(g *GroupTransport, f frame, r route, term uint64) {
	if c.rejectIfEmbargoed(g, f) || !g.lockGate(c.done) {
		return
	}
	defer g.unlockGate()
	if !g.ledBy(c, r.from, term) {
		c.transport.counters.TransfersRefused.Add(1)
		c.replyError(f, statusNotLeader, "")
		return
	}
	g.beginTakeover(term)
	_, err := c.callRaft(g, &raft.TimeoutNowRequest{RPCHeader: r.header()})
	if err != nil {
		c.replyError(f, statusRemote, raftErrorText(err))
		return
	}
	c.replyOK(f, 1, func(b []byte) []byte { return append(b, byte(r.version)) })
}

// awaitPeerClose gives the dialer time to read a rejection before the connection is closed.
func (c *conn) awaitPeerClose() {
	deadline := time.Now().Add(c.transport.cfg.HeartbeatTimeout)
	if c.netConn.SetReadDeadline(deadline) != nil {
		return
	}
	_, _ = io.Copy(io.Discard, c.reader) // until the dialer closes, or the deadline
}
