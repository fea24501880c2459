package transport

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/lease"
)

// This file sends Raft's requests: appends, votes, pre-votes and TimeoutNow. Each is preceded by an exchange of hellos,
// once per connection. serve.go is the receiving side.

// helloState is the exchange of hellos for one group on one dialled connection.
type helloState struct {
	group  *GroupTransport
	target raft.ServerAddress
	done   chan struct{}
	err    error // valid after done
}

// connectWithHello returns a connection to the peer on which hellos were exchanged.
func (g *GroupTransport) connectWithHello(target raft.ServerAddress, w *wait) (*conn, error) {
	node, err := NodeOf(target)
	if err != nil {
		return nil, err
	}
	c, err := g.transport.linkTo(node).acquire(w)
	if err != nil {
		return nil, err
	}
	err = c.ensureHello(g, target, w)
	return c, err
}

// ensureHello exchanges hellos once per connection, group and pair of incarnations. Concurrent callers share the
// exchange.
func (c *conn) ensureHello(g *GroupTransport, target raft.ServerAddress, w *wait) error {
	c.mu.Lock()
	h := c.state.hellos[g.cfg.ID]
	if h != nil && h.group == g && h.target == target && !h.failed() {
		c.mu.Unlock()
		select {
		case <-h.done:
			return h.err
		case <-c.done:
			return c.lostError()
		case <-w.expired:
			return w.timeoutError(c)
		case <-w.quit:
			return ErrClosed
		}
	}
	h = &helloState{group: g, target: target, done: make(chan struct{})}
	c.state.hellos[g.cfg.ID] = h
	c.mu.Unlock()
	h.err = c.askHello(g, target, w)
	close(h.done)
	return h.err
}

func (h *helloState) failed() bool {
	select {
	case <-h.done:
		return h.err != nil
	default:
		return false
	}
}

func (c *conn) askHello(g *GroupTransport, target raft.ServerAddress, w *wait) error {
	own := g.cfg.Source.LocalHello()
	r, err := c.roundTrip(frameHello, g.cfg.ID, smallFrame+len(own.Beat.Marks), w, func(b []byte) []byte {
		return appendHello(
			appendRoute(b, route{version: raft.ProtocolVersionMax, from: g.cfg.Local, to: target}),
			own,
		)
	})
	if err != nil {
		return err
	}
	if err := r.asError(c.peer); err != nil {
		if r.status == statusHello {
			c.transport.counters.HelloRefused.Add(1)
		}
		return err
	}
	d := decoder{rest: r.payload}
	h := d.hello()
	if err := d.end(); err != nil {
		c.close(err)
		return err
	}
	return g.acceptHello(target, h)
}

// forgetHello drops an exchange of hellos, so that the next request repeats it.
func (c *conn) forgetHello(g *GroupTransport, target raft.ServerAddress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.state.hellos[g.cfg.ID]
	if h != nil && h.group == g && h.target == target && !h.failed() {
		delete(c.state.hellos, g.cfg.ID)
	}
}

// groupRequest is one request of a group to a peer.
type groupRequest struct {
	typ    frameType
	target raft.ServerAddress
	size   int                 // a hint for the frame's buffer
	fill   func([]byte) []byte // appends the payload
	// beforeQueue is called with the connection, right before the frame is queued.
	beforeQueue func(*conn)
	// transfer marks a vote that the leader asked for with TimeoutNow.
	transfer bool
}

// sendRequest exchanges hellos if necessary, sends the request, and returns the payload of the reply and the
// connection. If the peer asks for a new hello, it retries once.
func (g *GroupTransport) sendRequest(q groupRequest, w *wait) ([]byte, *conn, error) {
	for retried := false; ; retried = true {
		c, err := g.connectWithHello(q.target, w)
		if err != nil {
			return nil, nil, err
		}
		if reason, ok := g.transport.quarantined(g.cfg.ID); ok {
			return nil, nil, fmt.Errorf("%w: group %d: %s", ErrQuarantined, g.cfg.ID, reason)
		}
		if q.beforeQueue != nil {
			q.beforeQueue(c)
		}
		r, err := c.roundTrip(q.typ, g.cfg.ID, q.size, w, q.fill)
		if err != nil {
			return nil, c, err
		}
		if r.status == statusNeedHello {
			c.forgetHello(g, q.target)
			if !retried {
				continue
			}
		}
		return r.payload, c, r.asError(c.peer)
	}
}

// checkServerID checks that Raft's server ID equals its address, as this transport requires.
func (g *GroupTransport) checkServerID(id raft.ServerID, addr raft.ServerAddress) error {
	if string(id) != string(addr) {
		return fmt.Errorf("transport: server id %q is not its address %q", id, addr)
	}
	return nil
}

func (g *GroupTransport) routeTo(h raft.RPCHeader, to raft.ServerAddress) route {
	return route{version: h.ProtocolVersion, from: g.cfg.Local, to: to}
}

// isHeartbeat reports whether a request is one of Raft's heartbeats, which succeed against any log.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

// AppendEntries sends a heartbeat or entries. It removes the entries beyond Config.AppendBytes from args.Entries. Raft
// reads that field again after the call, and so sends them with its next request. At most one append and one heartbeat
// per peer are in flight.
func (g *GroupTransport) AppendEntries(
	id raft.ServerID,
	addr raft.ServerAddress,
	args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	if err := g.checkServerID(id, addr); err != nil {
		return err
	}
	if !g.beginUse() {
		return ErrClosed
	}
	defer g.endUse()
	if err := g.checkStall(); err != nil {
		return err
	}
	g.mu.Lock()
	p := g.peerStateOf(addr)
	g.enterTerm(args.Term)
	g.mu.Unlock()
	slot, timeout := p.appendSlot, g.transport.cfg.AppendTimeout
	if isHeartbeat(args) {
		slot, timeout = p.heartbeatSlot, g.transport.cfg.HeartbeatTimeout
	}
	w, stop := newWait(timeout, g.closed)
	defer stop()
	select {
	case slot <- struct{}{}:
		defer func() { <-slot }()
	case <-w.expired:
		return fmt.Errorf("%w: %s: an earlier append is in flight", ErrTimeout, addr)
	case <-g.closed:
		return ErrClosed
	}
	if isHeartbeat(args) {
		x, err := g.sendAppend(addr, args, w)
		return g.finishAppend(addr, args, resp, x, err)
	}
	var err error
	x := p.early.takeIfMatches(args)
	if x == nil {
		x, err = g.sendAppend(addr, args, w)
	}
	p.early.recordResult(args, x)
	if err := g.finishAppend(addr, args, resp, x, err); err != nil {
		return err
	}
	if resp.Success && lastOf(args) < args.LeaderCommitIndex {
		g.paceReplay(addr, args)
	}
	return nil
}

// appendResult is an append that a follower has replied to.
type appendResult struct {
	response         raft.AppendEntriesResponse
	conn             *conn
	sent             time.Duration // on CLOCK_BOOTTIME
	earlierTransfers []lease.Token // the leadership transfers that were queued before it
}

// finishAppend gives Raft the result of an append, and counts it for the lease, the progress and the marks.
func (g *GroupTransport) finishAppend(
	addr raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, x *appendResult, err error,
) error {
	if err != nil {
		return err
	}
	*resp = x.response
	if g.recordAppendReply(addr, args, resp, x.sent, x.earlierTransfers) && !isHeartbeat(args) {
		g.cfg.Source.ObserveMatch(addr, args.Term, lastOf(args))
	}
	return nil
}

// sendAppend sends one append frame and waits for the reply. It may shorten args.Entries.
func (g *GroupTransport) sendAppend(
	addr raft.ServerAddress, args *raft.AppendEntriesRequest, w *wait,
) (*appendResult, error) {
	n, size := entriesThatFit(args.Entries, g.transport.cfg.AppendBytes)
	args.Entries = args.Entries[:n]
	beat := g.cfg.Source.LocalBeat()
	size += smallFrame + beatSize(beat)
	if size > g.transport.cfg.MaxFrameBytes {
		return nil, fmt.Errorf("%w: append of %d bytes, the limit is %d", ErrTooLarge, size, g.transport.cfg.MaxFrameBytes)
	}
	r := g.routeTo(args.RPCHeader, addr)
	x := &appendResult{}
	body, c, err := g.sendRequest(groupRequest{
		typ: frameAppend, target: addr, size: size,
		fill: func(b []byte) []byte { return appendAppendRequest(b, r, args, beat) },
		beforeQueue: func(c *conn) {
			x.sent = g.cfg.Boottime()
			x.earlierTransfers = g.transfersBefore(addr, c)
		},
	}, w)
	if err != nil {
		g.recordFailedAppend(addr, err)
		return nil, err
	}
	d := decoder{rest: body}
	answer, theirs := d.appendReply(addr)
	if err := d.end(); err != nil {
		c.close(err)
		return nil, err
	}
	x.response, x.conn = answer, c
	g.cfg.Source.ObserveBeat(addr, false, theirs)
	return x, nil
}

// SlowElection is how many times its normal timeout an election may take on slow disks.
const SlowElection = 10

// RequestVote asks for a vote, unless the embargo forbids it (ErrEmbargo).
func (g *GroupTransport) RequestVote(
	id raft.ServerID, addr raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	r := g.routeTo(args.RPCHeader, addr)
	b, err := g.requestBallot(id, args.Term, logEnd{term: args.LastLogTerm, index: args.LastLogIndex}, groupRequest{
		typ: frameVote, target: addr, size: smallFrame, transfer: args.LeadershipTransfer,
		fill: func(dst []byte) []byte { return appendVote(dst, r, args) },
	})
	if err != nil {
		return err
	}
	h := route{version: b.version, from: addr}.header()
	*resp = raft.RequestVoteResponse{RPCHeader: h, Term: b.term, Granted: b.granted}
	return nil
}

// RequestPreVote asks whether a vote would be granted, unless the embargo forbids it.
func (g *GroupTransport) RequestPreVote(
	id raft.ServerID, addr raft.ServerAddress,
	args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	r := g.routeTo(args.RPCHeader, addr)
	b, err := g.requestBallot(id, args.Term, logEnd{term: args.LastLogTerm, index: args.LastLogIndex}, groupRequest{
		typ: framePreVote, target: addr, size: smallFrame,
		fill: func(dst []byte) []byte { return appendPreVote(dst, r, args) },
	})
	if err != nil {
		return notGranted(err)
	}
	h := route{version: b.version, from: addr}.header()
	*resp = raft.RequestPreVoteResponse{RPCHeader: h, Term: b.term, Granted: b.granted}
	return nil
}

// unknownCommand is the text that Raft looks for in the error of a pre-vote. It counts a peer that does not know the
// request as granting it.
const unknownCommand = "unexpected command"

// notGranted replaces an error whose text Raft would take for a granted pre-vote.
func notGranted(err error) error {
	if strings.Contains(err.Error(), unknownCommand) {
		return fmt.Errorf("%w: pre-vote failed", ErrRefused)
	}
	return err
}

// requestBallot sends a request for a vote or pre-vote. It fails with ErrEmbargo if the embargo, the tail guard or a
// promise to a leader forbids this replica to campaign. own is the end of its log.
func (g *GroupTransport) requestBallot(id raft.ServerID, term uint64, own logEnd, q groupRequest) (ballot, error) {
	if err := g.checkServerID(id, q.target); err != nil {
		return ballot{}, err
	}
	if !g.beginUse() {
		return ballot{}, ErrClosed
	}
	defer g.endUse()
	g.forgetLeader()
	ok, skipped := g.maySupport(own)
	promised := ok && !q.transfer && g.promisedAgainst(g.cfg.Local)
	if !ok || promised {
		return ballot{}, fmt.Errorf("%w: this replica does not request votes yet", ErrEmbargo)
	}
	timeout := g.transport.cfg.HeartbeatTimeout
	if q.typ == frameVote {
		g.recordVote(term, skipped)
		timeout *= SlowElection
	}
	w, stop := newWait(timeout, g.closed)
	defer stop()
	body, c, err := g.sendRequest(q, w)
	connectionFailed := errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrTimeout)
	if q.transfer && connectionFailed {
		// Every connection of a new cluster closes once; see learnedClusterID. This candidate's term deposes the leader, and
		// Raft would not ask again before its election timeout. A repeat is safe, because a voter grants its vote to
		// one candidate per term.
		body, c, err = g.sendRequest(q, w)
	}
	if err != nil {
		return ballot{}, err
	}
	d := decoder{rest: body}
	b := d.ballot()
	if err := d.end(); err != nil {
		c.close(err)
		return ballot{}, err
	}
	return b, nil
}

// TimeoutNow tells a follower to take over. The lease is void from before the
// request is written until the follower has acknowledged an append that was sent
// after it, or the request was certainly not written.
func (g *GroupTransport) TimeoutNow(
	id raft.ServerID, addr raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	if err := g.checkServerID(id, addr); err != nil {
		return err
	}
	if !g.beginUse() {
		return ErrClosed
	}
	defer g.endUse()
	w, stop := newWait(g.transport.cfg.HeartbeatTimeout, g.closed)
	defer stop()
	c, err := g.connectWithHello(addr, w)
	if err != nil {
		return err
	}
	g.mu.Lock()
	term := g.state.term
	token := g.state.lease.Void(string(addr), g.cfg.Boottime())
	g.publishLease()
	g.mu.Unlock()
	r, err := g.sendTimeoutNow(
		c,
		token,
		route{version: args.ProtocolVersion, from: g.cfg.Local, to: addr},
		term,
		w,
	)
	if err != nil {
		return err
	}
	if err := r.asError(c.peer); err != nil {
		return err
	}
	d := decoder{rest: r.payload}
	resp.RPCHeader = d.replyHeader(addr)
	return d.end()
}

// sendTimeoutNow queues the request and waits for the reply. It closes the transfer if the request cannot be queued,
// and otherwise records its connection for transfersBefore.
func (g *GroupTransport) sendTimeoutNow(
	c *conn,
	token lease.Token,
	r route,
	term uint64,
	w *wait,
) (reply, error) {
	req := g.transport.requests.Add(1)
	ch, err := c.expectReply(req)
	if err == nil {
		b := beginFrame(g.transport.getBuffer(headerSize+smallFrame), frameTimeout, g.cfg.ID, req)
		err = c.queueFrame(endFrame(appendTimeoutNow(b, r, term)), w)
	}
	g.mu.Lock()
	if err != nil {
		g.state.lease.Settle(token) // not queued, so never written
	} else {
		g.state.written[token] = c.serial
	}
	g.publishLease()
	g.mu.Unlock()
	if err != nil {
		c.forgetRequest(req)
		return reply{}, err
	}
	return c.awaitReply(req, ch, w)
}
