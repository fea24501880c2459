package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// This file is the sending side of a snapshot transfer (InstallSnapshot). snapshot_serve.go is the receiving side.

// SnapshotID uniquely identifies the byte stream of one snapshot. Zero means none.
type SnapshotID [16]byte

// Resumable is an optional interface of the reader that is passed to InstallSnapshot. Its stream does not change and
// can be read from any offset, so an interrupted transfer resumes at the offset that the receiver reports.
type Resumable interface {
	io.ReaderAt
	// SnapshotID identifies the stream.
	SnapshotID() SnapshotID
	// Reached reports how many bytes of the stream a replica has, beginning with those from earlier transfers.
	Reached(to raft.ServerAddress, offset int64)
	// Settled reports that a replica has installed or rejected the snapshot, and no longer needs the stream.
	Settled(to raft.ServerAddress, success bool)
}

// SnapshotHolder reports how much of an interrupted snapshot transfer a replica has kept.
type SnapshotHolder interface {
	// HeldSnapshot returns how many bytes the replica has of a stream of size bytes. Raft gets the request next, with a
	// Size that counts only the rest. It is called before every install, while no other is in progress.
	HeldSnapshot(id SnapshotID, size int64) int64
}

type noHolder struct{}

func (noHolder) HeldSnapshot(SnapshotID, int64) int64 { return 0 }

// InstallSnapshot streams a snapshot to a follower. It uses a connection of its own, so that its bytes never delay a
// heartbeat. The follower first reports how much of a Resumable stream it already has, and the transfer continues from
// there.
//
// The follower acknowledges each chunk when its Raft has consumed it. The transfer fails with ErrTimeout if nothing is
// acknowledged for Config.SnapshotIdle, whatever its size. After the last byte, the follower may report for up to
// Config.RestoreTimeout that it is still installing.
func (g *GroupTransport) InstallSnapshot(
	id raft.ServerID, addr raft.ServerAddress,
	args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := g.checkServerID(id, addr); err != nil {
		return err
	}
	if !g.beginUse() {
		return ErrClosed
	}
	defer g.endUse()
	if reason, ok := g.transport.quarantined(g.cfg.ID); ok {
		return fmt.Errorf("%w: group %d: %s", ErrQuarantined, g.cfg.ID, reason)
	}
	c, err := g.dialSnapshot(addr)
	if err != nil {
		return err
	}
	defer c.close(ErrClosed)
	s := snapSender{
		group: g, conn: c, to: addr, size: args.Size, acked: -1, idle: time.NewTimer(g.transport.cfg.SnapshotIdle),
	}
	defer s.idle.Stop()
	defer g.recordInstallProgress(addr, 0, 0)
	s.source, _ = data.(Resumable)
	r, err := s.run(addr, args, data)
	if err == nil {
		d := decoder{rest: r.payload}
		*resp = d.snapReply(addr)
		err = d.end()
	}
	if _, isRemote := errors.AsType[*RemoteError](err); s.source != nil && (err == nil || isRemote) {
		s.source.Settled(addr, err == nil && resp.Success)
	}
	if err != nil {
		return fmt.Errorf("install snapshot of group %d at %s: %w", g.cfg.ID, addr, err)
	}
	g.recordInstallReply(addr, args, resp)
	g.transport.counters.SnapshotsSent.Add(1)
	return nil
}

// dialSnapshot dials on a goroutine of the transport, which then reads the replies.
func (g *GroupTransport) dialSnapshot(addr raft.ServerAddress) (*conn, error) {
	node, err := NodeOf(addr)
	if err != nil {
		return nil, err
	}
	type result struct {
		c   *conn
		err error
	}
	dialled := make(chan result, 1)
	started := g.transport.spawn(func(ctx context.Context) {
		c, err := g.transport.dial(ctx, node, kindSnapshot, g.cfg.ID)
		dialled <- result{c, err}
		if err == nil {
			c.readReplies(ctx)
		}
	})
	if !started {
		return nil, ErrClosed
	}
	select {
	case r := <-dialled:
		return r.c, r.err
	case <-g.closed:
		g.transport.spawn(func(context.Context) { // closes the connection once the abandoned dial ends
			if r := <-dialled; r.err == nil {
				r.c.close(ErrClosed)
			}
		})
		return nil, ErrClosed
	}
}

// snapSender is one install in progress on the sending side.
type snapSender struct {
	group      *GroupTransport
	conn       *conn
	idle       *time.Timer
	to         raft.ServerAddress
	size       int64            // of the whole stream
	acked      int64            // progress that the idle timer was reset for; -1 before the first acknowledgement
	sent       int64            // offset of the next chunk in the stream
	finalReply chan reply       // receives the follower's reply to the request
	due        <-chan time.Time // when the next chunk may be sent; nil unless it waits
	data       io.Reader        // the stream from sent on
	// source is the stream if it is resumable, and otherwise nil.
	source Resumable
}

// run exchanges hellos, sends the request and then the chunks from the follower's offset on, and waits for its reply.
func (s *snapSender) run(
	addr raft.ServerAddress,
	args *raft.InstallSnapshotRequest,
	data io.Reader,
) (reply, error) {
	w, stop := newWait(s.group.transport.cfg.HeartbeatTimeout, s.group.closed)
	defer stop()
	if err := s.conn.ensureHello(s.group, addr, w); err != nil {
		return reply{}, err
	}
	req := s.group.transport.requests.Add(1)
	var err error
	s.finalReply, err = s.conn.expectReply(req)
	if err != nil {
		return reply{}, err
	}
	r := s.group.routeTo(args.RPCHeader, addr)
	var id SnapshotID
	if s.source != nil {
		id = s.source.SnapshotID()
	}
	b := beginFrame(s.group.transport.getBuffer(smallFrame+len(args.Configuration)), frameSnapOpen, s.group.cfg.ID, req)
	if err := s.conn.queueFrame(endFrame(appendSnapOpen(b, r, id, args)), w); err != nil {
		return reply{}, err
	}
	s.data = data
	if early, done, err := s.awaitStartOffset(args.Size); err != nil || done {
		return early, err
	}
	for s.sent < args.Size {
		early, done, err := s.sendChunk(req, args.Size)
		if err != nil || done {
			return early, err
		}
	}
	limit := time.NewTimer(s.group.transport.cfg.RestoreTimeout + s.group.transport.cfg.SnapshotIdle)
	defer limit.Stop()
	for {
		final, done, err := s.awaitEvent(limit.C)
		if err != nil || done {
			return final, err
		}
	}
}

// awaitStartOffset waits for the offset from which the follower wants the stream. done means that the follower has
// already replied.
func (s *snapSender) awaitStartOffset(size int64) (r reply, done bool, err error) {
	for s.conn.acked.Load() < 0 {
		r, done, err = s.awaitEvent(nil)
		if err != nil || done {
			return r, done, err
		}
	}
	s.sent = s.conn.acked.Load()
	switch {
	case s.sent == 0:
		return reply{}, false, nil
	case s.source == nil || s.sent > size:
		return reply{}, false, fmt.Errorf("%w: %s wants a snapshot of %d bytes from %d on",
			ErrProtocol, s.to, size, s.sent)
	}
	s.group.transport.counters.SnapshotsResumed.Add(1)
	s.data = io.NewSectionReader(s.source, s.sent, size-s.sent)
	return reply{}, false, nil
}

// sendChunk sends the next chunk once the window has space for it. done means that the follower has already replied.
func (s *snapSender) sendChunk(req uint64, size int64) (r reply, done bool, err error) {
	n, r, err := s.waitForRate()
	if n == 0 {
		return r, true, err
	}
	b := beginFrame(s.group.transport.getBuffer(headerSize+int(n)), frameSnapChunk, s.group.cfg.ID, req)
	b = append(b, make([]byte, n)...)
	if _, err := io.ReadFull(s.data, b[headerSize:]); err != nil {
		return reply{}, false, fmt.Errorf(
			"read snapshot at %d of %d bytes: %w",
			s.sent,
			size,
			unexpectedEOF(err),
		)
	}
	for s.sent+n-s.conn.acked.Load() > int64(s.group.transport.cfg.SnapshotWindow) {
		r, done, err = s.awaitEvent(nil)
		if err != nil || done {
			return r, done, err
		}
	}
	if err := s.conn.queueFrame(
		endFrame(b),
		&wait{timeout: s.group.transport.cfg.SnapshotIdle, expired: s.idle.C, quit: s.group.closed},
	); err != nil {
		return reply{}, false, err
	}
	s.sent += n
	s.group.transport.counters.SnapshotBytesSent.Add(uint64(n))
	return reply{}, false, nil
}

// awaitEvent waits for one event: an acknowledgement, the reply (done), the end of a pause for the rate, or a timeout.
// limit is nil until the last byte is sent.
func (s *snapSender) awaitEvent(limit <-chan time.Time) (r reply, done bool, err error) {
	select {
	case r := <-s.finalReply:
		if r.err != nil {
			return reply{}, false, r.err
		}
		return r, true, r.asError(s.conn.peer)
	case <-s.conn.acks:
		// While bytes are missing, only progress resets the idle timer. After the last byte, the follower repeats its
		// acknowledgement to show that it is still installing.
		if acked := s.conn.acked.Load(); acked > s.acked || limit != nil {
			s.acked = acked
			s.group.recordInstallProgress(s.to, acked, s.size)
			s.idle.Reset(s.group.transport.cfg.SnapshotIdle)
			if s.source != nil {
				s.source.Reached(s.to, acked)
			}
		}
		return reply{}, false, nil
	case <-s.due:
		s.due = nil
		return reply{}, false, nil
	case <-s.idle.C:
		s.group.transport.counters.Timeouts.Add(1)
		return reply{}, false, fmt.Errorf("%w: no progress for %v at %d bytes",
			ErrTimeout, s.group.transport.cfg.SnapshotIdle, max(0, s.conn.acked.Load()))
	case <-limit:
		s.group.transport.counters.Timeouts.Add(1)
		return reply{}, false, fmt.Errorf(
			"%w: restore takes more than %v",
			ErrTimeout,
			s.group.transport.cfg.RestoreTimeout,
		)
	case <-s.group.closed:
		return reply{}, false, ErrClosed
	}
}

func (c *conn) sendAck(group uint32, consumed int64) {
	b := beginFrame(c.transport.getBuffer(headerSize+8), frameSnapAck, group, 0)
	c.send(endFrame(binary.BigEndian.AppendUint64(b, uint64(consumed))))
}
