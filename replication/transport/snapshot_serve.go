package transport

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// serveSnapshot serves one install on a connection of its own: a hello, the
// request, its bytes.
func (c *conn) serveSnapshot() {
	f, err := c.readSnapshotFrame(c.group, frameHello)
	if err != nil {
		c.close(err)
		return
	}
	g, st, text := c.transport.lookupGroup(c.group)
	if st == statusOK && !g.beginUse() {
		st = statusClosing
	}
	if st != statusOK {
		c.replyError(f, st, text)
		c.awaitPeerClose()
		return
	}
	c.serveInstall(g, f)
	g.endUse()
	c.awaitPeerClose()
}

// serveInstall serves the hello in f, and then the snapshot request and its chunks.
func (c *conn) serveInstall(g *GroupTransport, f frame) {
	from, ok := c.serveHello(g, f)
	if !ok {
		return
	}
	f, err := c.readSnapshotFrame(g.cfg.ID, frameSnapOpen)
	if err != nil {
		c.close(err)
		return
	}
	d := decoder{rest: f.payload}
	r, id, req := d.snapOpen()
	if !c.admitFrame(&worker{group: g, from: from}, g, f, &d, r) {
		return
	}
	in := &snapReader{
		conn: c, group: g, id: id, size: req.Size,
		chunks: make(chan []byte, c.transport.cfg.SnapshotWindow/c.transport.cfg.SnapshotChunk+1),
		idle:   time.NewTimer(c.transport.cfg.SnapshotIdle),
	}
	defer in.idle.Stop()
	in.offsetKnown = make(chan struct{})
	read := make(chan struct{})
	go func() { // ends with the connection, which is closed below
		defer close(read)
		in.receiveChunks()
	}()
	c.installSnapshot(g, f, req, in)
	// The sender closes the connection when it has the reply.
	grace := time.NewTimer(c.transport.cfg.HeartbeatTimeout)
	defer grace.Stop()
	select {
	case <-read:
	case <-g.closed:
	case <-grace.C:
	}
	c.close(errors.New("install is over"))
	<-read
}

// readSnapshotFrame reads the next frame of a snapshot connection, and replies to pings.
func (c *conn) readSnapshotFrame(group uint32, want frameType) (frame, error) {
	for {
		f, err := c.nextFrame(c.transport.cfg.MaxFrameBytes)
		switch {
		case err != nil:
			return frame{}, err
		case f.typ == framePing:
			c.send(endFrame(beginFrame(c.transport.getBuffer(headerSize), framePong, 0, 0)))
		case f.typ != want || f.group != group:
			return frame{}, fmt.Errorf(
				"%w: frame of type %d for group %d on a snapshot connection, want type %d for group %d",
				ErrProtocol,
				f.typ,
				f.group,
				want,
				group,
			)
		default:
			return f, nil
		}
	}
}

// installSnapshot tells the sender where to start, passes the request to Raft, and sends Raft's reply.
func (c *conn) installSnapshot(g *GroupTransport, f frame, req *raft.InstallSnapshotRequest, in *snapReader) {
	if !g.lockGate(c.done) {
		return
	}
	defer g.unlockGate()
	g.forgetOlderLeader(req.Term)
	held := g.cfg.Holder.HeldSnapshot(in.id, req.Size)
	if held < 0 || held >= req.Size || in.id == (SnapshotID{}) {
		held = 0
	}
	in.consumed.Store(held)
	close(in.offsetKnown)
	c.sendAck(g.cfg.ID, held)
	req.Size -= held // Raft counts what it reads
	ch := make(chan raft.RPCResponse, 1)
	select {
	case g.consumer <- raft.RPC{Command: req, Reader: in, RespChan: ch}:
	case <-g.closed:
		return
	case <-c.done:
		return
	case <-in.idle.C:
		c.close(fmt.Errorf("%w: Raft does not accept the snapshot", ErrTimeout))
		return
	}
	defer g.injectHeartbeat(req)
	res, ok := c.awaitInstall(g, ch, in)
	if !ok {
		return
	}
	resp, ok := res.Response.(*raft.InstallSnapshotResponse)
	if res.Error != nil || !ok {
		c.replyError(f, statusRemote, raftErrorText(res.Error))
		return
	}
	if resp.Success {
		c.transport.counters.SnapshotsReceived.Add(1)
	}
	c.replyOK(f, smallFrame, func(b []byte) []byte { return appendSnapReply(b, resp) })
}

// injectHeartbeat gives Raft a heartbeat from the leader that sent a snapshot, which makes it a follower.
//
// In hashicorp/raft v1.8.0, a candidate that receives a snapshot in its own term records the leader but stays a
// candidate. Unlike a follower, it never forgets that leader, and rejects all vote requests because of it. If that
// leader then failed, the other two of three nodes would elect no leader until one of them was restarted.
func (g *GroupTransport) injectHeartbeat(req *raft.InstallSnapshotRequest) {
	ch := make(chan raft.RPCResponse, 1)
	beat := &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}
	select {
	case g.consumer <- raft.RPC{Command: beat, RespChan: ch}:
	case <-g.closed:
		return
	}
	select {
	case <-ch:
	case <-g.closed:
	}
}

// awaitInstall waits for Raft's reply, and reports whether the sender is still connected. Once all bytes are consumed,
// it regularly tells the sender that the install continues, for up to RestoreTimeout. It waits for Raft even after the
// connection has ended, so that the next install finds the bytes that this one leaves behind.
func (c *conn) awaitInstall(g *GroupTransport, ch chan raft.RPCResponse, in *snapReader) (raft.RPCResponse, bool) {
	tick := time.NewTicker(c.transport.cfg.snapshotKeepAlive())
	defer tick.Stop()
	var since time.Time // when all bytes had been consumed
	done := c.done      // nil once the connection has ended
	for {
		select {
		case r := <-ch:
			return r, done != nil
		case <-g.closed:
			return raft.RPCResponse{}, false
		case <-done:
			done = nil
		case now := <-tick.C:
			if done == nil || in.consumed.Load() < in.size {
				continue
			}
			if since.IsZero() {
				since = now
			}
			if now.Sub(since) > c.transport.cfg.RestoreTimeout {
				c.close(fmt.Errorf("%w: restore takes more than %v", ErrTimeout, c.transport.cfg.RestoreTimeout))
				done = nil
				continue
			}
			c.sendAck(g.cfg.ID, in.size)
		}
	}
}

// snapReader is the reader from which Raft gets a snapshot, or the rest of one: the chunks as they arrive, then EOF at
// the announced size. Only Raft's goroutine calls Read.
type snapReader struct {
	conn        *conn
	group       *GroupTransport
	id          SnapshotID
	size        int64         // of the whole stream
	offsetKnown chan struct{} // closed once consumed holds the start offset
	chunks      chan []byte
	rest        []byte
	idle        *time.Timer
	consumed    atomic.Int64 // of the whole stream
}

var errInstallEnded = errors.New("install ended before its last byte")

// Read fails when the connection or the group ends or no byte comes for SnapshotIdle.
func (r *snapReader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if r.consumed.Load() >= r.size {
		return 0, io.EOF
	}
	for len(r.rest) == 0 {
		r.idle.Reset(r.conn.transport.cfg.SnapshotIdle)
		select {
		case r.rest = <-r.chunks:
		case <-r.conn.done:
			select { // consume the chunks that have arrived, so that they need not be sent again
			case r.rest = <-r.chunks:
				continue
			default:
			}
			return 0, errInstallEnded
		case <-r.group.closed:
			return 0, errInstallEnded
		case <-r.idle.C:
			err := fmt.Errorf("%w: %w: nothing for %v", errInstallEnded, ErrTimeout, r.conn.transport.cfg.SnapshotIdle)
			r.conn.close(err)
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	done := r.consumed.Add(int64(n))
	r.conn.transport.counters.SnapshotBytesReceived.Add(uint64(n))
	if len(r.rest) == 0 {
		r.conn.sendAck(r.group.cfg.ID, done)
	}
	return n, nil
}

// receiveChunks reads chunks off the connection until it ends.
func (r *snapReader) receiveChunks() {
	got := int64(-1) // the offset in the stream; -1 until the first chunk
	for {
		f, err := r.conn.readSnapshotFrame(r.group.cfg.ID, frameSnapChunk)
		if err != nil {
			r.conn.close(err)
			return
		}
		if got < 0 {
			select {
			case <-r.offsetKnown:
				got = r.consumed.Load()
			default:
				r.conn.close(fmt.Errorf("%w: received a chunk that was not requested", ErrProtocol))
				return
			}
		}
		got += int64(len(f.payload))
		if len(f.payload) == 0 || got > r.size {
			r.conn.close(fmt.Errorf("%w: chunk ends at %d of %d bytes", ErrProtocol, got, r.size))
			return
		}
		select {
		case r.chunks <- f.payload:
		case <-r.conn.done:
			return
		}
	}
}
