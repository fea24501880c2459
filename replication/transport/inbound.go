package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// This file is the accepting side of a connection: the handshake, the replacement of the peer's previous connection, and
// the dispatch of frames to one worker per group. serve.go handles those frames.

// inboundKey identifies the connection that a new inbound one replaces: the peer's control connection, or its snapshot
// connection for one group.
type inboundKey struct {
	node  string
	kind  connKind
	group uint32
}

// serveInbound runs an inbound connection from its handshake to its end.
func (t *Transport) serveInbound(ctx context.Context, nc net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() }) // unblocks reads at shutdown
	defer stop()
	defer func() {
		_ = nc.Close() // its error changes nothing
		t.mu.Lock()
		t.state.inboundCount--
		t.mu.Unlock()
	}()
	c, hs, err := t.acceptHandshake(nc)
	if err != nil {
		t.counters.HandshakeRefused.Add(1)
		t.cfg.Rejected(nc.RemoteAddr(), err)
		return
	}
	key := inboundKey{node: c.peer, kind: c.kind}
	if c.kind == kindSnapshot {
		key.group = c.group
	}
	old, silent, err := t.registerInbound(key, c, hs)
	if err != nil {
		close(c.drained)
		t.rejectHandshake(c.netConn, err)
		return
	}
	t.closeReplaced(silent)
	defer t.unregisterInbound(key, c)
	defer close(c.drained)
	if old != nil {
		// Keep the peer's frames in order: none from the old connection may reach Raft after the first from this one.
		t.counters.Replaced.Add(1)
		old.close(errors.New("replaced by a newer connection"))
		<-old.drained
	}
	if err := t.sendWelcome(c); err != nil {
		c.close(err)
		return
	}
	t.counters.Accepted.Add(1)
	if !t.spawn(func(context.Context) { c.writeLoop() }) {
		c.close(ErrClosed)
		return
	}
	if c.kind == kindSnapshot {
		c.serveSnapshot()
		return
	}
	c.serveControl(ctx)
}

// acceptHandshake reads and checks the dialer's handshake. It sends a rejection, but not the welcome.
func (t *Transport) acceptHandshake(nc net.Conn) (*conn, handshake, error) {
	if err := nc.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout)); err != nil {
		return nil, handshake{}, err
	}
	nc, err := t.secure(nc, false)
	if err != nil {
		return nil, handshake{}, err
	}
	br := bufio.NewReaderSize(nc, connBuffer)
	f, err := readFrame(br, maxHandshake)
	if err != nil {
		return nil, handshake{}, err
	}
	if f.typ != frameHandshake {
		return nil, handshake{}, fmt.Errorf("%w: first frame has type %d", ErrProtocol, f.typ)
	}
	hs, err := parseHandshake(f.payload)
	own := t.cfg.ClusterID()
	if err == nil && f.req != claimsNothing {
		t.noteClaim(&hs, own)
	}
	if err == nil {
		err = checkIdentity(own, hs.cluster, hs.to, t.cfg.NodeID)
	}
	if err == nil && hs.from == t.cfg.NodeID {
		err = fmt.Errorf("%w: peer has this node's id %q", ErrWrongNode, hs.from)
	}
	if err != nil {
		t.rejectHandshake(nc, err)
		return nil, hs, err
	}
	c := t.newConn(nc, br, hs.from, hs.kind)
	c.ownCluster = own
	c.group = f.group
	return c, hs, nil
}

// rejectHandshake sends the dialer a welcome with the reason for its rejection.
func (t *Transport) rejectHandshake(nc net.Conn, cause error) {
	w := welcome{
		version: Protocol, cluster: t.cfg.ClusterID(), node: t.cfg.NodeID, boot: t.boot, rejection: cause.Error(),
	}
	if twin, ok := errors.AsType[*duplicateIDError](cause); ok {
		w.duplicateAt = twin.at
	}
	b := endFrame(appendWelcome(beginFrame(nil, frameWelcome, 0, 0), w))
	_, _ = nc.Write(b) // the connection is closed either way
}

func (t *Transport) sendWelcome(c *conn) error {
	w := welcome{version: Protocol, cluster: c.ownCluster, node: t.cfg.NodeID, boot: t.boot}
	b := endFrame(appendWelcome(beginFrame(nil, frameWelcome, 0, 0), w))
	if _, err := c.netConn.Write(b); err != nil {
		return err
	}
	return c.netConn.SetDeadline(time.Time{})
}

// registerInbound makes c the peer's connection. It returns the connection that c replaces, and those of a silent
// process that c's process displaces (see claimNodeID). It rejects a dial of the same process that is older than the
// current connection, because the dialer has abandoned it.
func (t *Transport) registerInbound(key inboundKey, c *conn, hs handshake) (old *conn, silent []*conn, err error) {
	c.boot, c.dialNumber = hs.boot, hs.dial
	t.mu.Lock()
	defer t.mu.Unlock()
	old = t.state.inbound[key]
	if old != nil && old.boot == hs.boot && old.dialNumber > hs.dial {
		return nil, nil, errors.New("a newer connection is open")
	}
	silent, err = t.claimNodeID(c)
	if err != nil {
		return nil, nil, err
	}
	t.state.inbound[key] = c
	return old, silent, nil
}

func (t *Transport) unregisterInbound(key inboundKey, c *conn) {
	c.close(errors.New("served"))
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state.inbound[key] == c {
		delete(t.state.inbound, key)
	}
}

// worker handles the frames of one group on one inbound connection, in order.
type worker struct {
	frames chan frame
	quit   chan struct{} // unbuffered, so a send succeeds only while no frame is waiting or being handled
	// next is a frame that was taken from frames and is handled before the others.
	next *frame
	// group and from are the receiver and the sender of the accepted hello on this connection. group is nil before
	// that.
	group *GroupTransport
	from  string
}

// serveControl reads and dispatches frames until the connection ends, and then waits until none of them is still being
// passed to Raft.
func (c *conn) serveControl(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	workers := map[uint32]*worker{}
	slots := make(chan struct{}, c.transport.cfg.MaxCalls)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for {
		f, err := c.nextFrame(c.transport.cfg.MaxFrameBytes)
		if err != nil {
			c.close(err)
			return
		}
		switch f.typ {
		case framePing:
			if c.learnedClusterID() {
				c.close(errors.New("cluster id became known"))
				return
			}
			c.send(endFrame(beginFrame(c.transport.getBuffer(headerSize), framePong, 0, 0)))
		case frameCall:
			c.serveCall(ctx, f, slots)
		case frameHello, frameAppend, frameVote, framePreVote, frameTimeout:
			w := workers[f.group]
			if w == nil {
				c.transport.dropWorkers(workers)
				w = &worker{frames: make(chan frame, c.transport.cfg.GroupQueue), quit: make(chan struct{})}
				workers[f.group] = w
				wg.Go(func() { c.runWorker(w) })
			}
			select {
			case w.frames <- f:
			default:
				c.transport.counters.Busy.Add(1)
				c.replyError(f, statusBusy, "")
			}
		default:
			c.close(fmt.Errorf("%w: frame of type %d on a control connection", ErrProtocol, f.typ))
			return
		}
	}
}

// runWorker handles a worker's frames until the connection ends or the worker is dropped.
func (c *conn) runWorker(w *worker) {
	for {
		var f frame
		if w.next != nil {
			f, w.next = *w.next, nil
		} else {
			var closed <-chan struct{}
			if w.group != nil {
				closed = w.group.closed
			}
			select {
			case <-c.done:
				return
			case <-w.quit:
				return
			case <-closed:
				w.group, w.from = nil, "" // the pointer would keep the closed replica's buffers in memory
				continue
			case f = <-w.frames:
			}
		}
		if !c.alive() {
			return // a replaced connection's frames are dropped
		}
		c.handleFrame(w, f)
	}
}

// send queues a frame of the serving side. It drops the frame if the connection has ended.
func (c *conn) send(b []byte) {
	select {
	case c.out <- b:
	case <-c.done:
	}
}

// replyOK replies to a request with statusOK and the payload that fill appends.
func (c *conn) replyOK(f frame, size int, fill func([]byte) []byte) {
	b := beginFrame(c.transport.getBuffer(headerSize+1+size), frameReply, f.group, f.req)
	c.send(endFrame(fill(append(b, byte(statusOK)))))
}

// maxText bounds the text of an error reply.
const maxText = 1 << 10

// replyError replies to a request with a status other than statusOK.
func (c *conn) replyError(f frame, s status, text string) {
	text = truncate(text, maxText)
	b := beginFrame(c.transport.getBuffer(headerSize+1+len(text)), frameReply, f.group, f.req)
	c.send(endFrame(append(append(b, byte(s)), text...)))
}
