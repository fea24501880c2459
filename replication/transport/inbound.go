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

// inboundKey identifies the connection that a new inbound one replaces: the peer's control connection, or its snapshot
// connection for one group.
type inboundKey struct {
	node  string
	kind  connKind
	group uint32
}

// serveInbound runs an inbound connection from its handshake to its end.
func (t *Transport) serve(ctx context.Context, nc net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() }) // unblocks reads at shutdown
	defer stop()
	defer func() {
		_ = nc.Close() // its error changes nothing
		t.mu.Lock()
		t.st.inboundN--
		t.mu.Unlock()
	}()
	c, hs, err := t.greet(nc)
	if err != nil {
		t.count.HandshakeRefused.Add(1)
		t.cfg.Rejected(nc.RemoteAddr(), err)
		return
	}
	key := inboundKey{node: c.peer, kind: c.kind}
	if c.kind == kindSnapshot {
		key.group = c.group
	}
	old, silent, err := t.register(key, c, hs)
	if err != nil {
		close(c.drained)
		t.refuse(c.nc, err)
		return
	}
	t.replaced(silent)
	defer t.unregister(key, c)
	defer close(c.drained)
	if old != nil {
		// Keep the peer's frames in order: none from the old connection may reach Raft after the first from this one.
		t.count.Replaced.Add(1)
		old.close(errors.New("replaced by a newer connection"))
		<-old.drained
	}
	if err := t.welcome(c); err != nil {
		c.close(err)
		return
	}
	t.count.Accepted.Add(1)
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
func (t *Transport) greet(nc net.Conn) (*conn, handshake, error) {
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
	if err == nil {
		err = checkIdentity(own, hs.cluster, hs.to, t.cfg.NodeID)
	}
	if err == nil && hs.from == t.cfg.NodeID {
		err = fmt.Errorf("%w: peer has this node's id %q", ErrWrongNode, hs.from)
	}
	if err == nil {
		err = t.admit(hs.from, nc)
	}
	if err != nil {
		t.refuse(nc, err)
		return nil, hs, err
	}
	c := t.newConn(nc, br, hs.from, hs.kind)
	c.ownCluster = own
	c.group = f.group
	return c, hs, nil
}

// rejectHandshake sends the dialer a welcome with the reason for its rejection.
func (t *Transport) refuse(nc net.Conn, cause error) {
	w := welcome{
		version: Protocol, cluster: t.cfg.ClusterID(), node: t.cfg.NodeID, boot: t.boot, refusal: cause.Error(),
	}
	if twin, ok := errors.AsType[*twinError](cause); ok {
		w.twin = twin.at
	}
	b := endFrame(appendWelcome(beginFrame(nil, frameWelcome, 0, 0), w))
	_, _ = nc.Write(b) // the connection is closed either way
}

func (t *Transport) welcome(c *conn) error {
	w := welcome{version: Protocol, cluster: c.ownCluster, node: t.cfg.NodeID, boot: t.boot}
	b := endFrame(appendWelcome(beginFrame(nil, frameWelcome, 0, 0), w))
	if _, err := c.nc.Write(b); err != nil {
		return err
	}
	return c.nc.SetDeadline(time.Time{})
}

// registerInbound makes c the peer's connection. It returns the connection that c replaces, and those of a silent
// process that c's process displaces (see claimNodeID). It rejects a dial of the same process that is older than the
// current connection, because the dialer has abandoned it.
func (t *Transport) register(key inboundKey, c *conn, hs handshake) (old *conn, silent []*conn, err error) {
	c.boot, c.dialNo = hs.boot, hs.dial
	t.mu.Lock()
	defer t.mu.Unlock()
	old = t.st.inbound[key]
	if old != nil && old.boot == hs.boot && old.dialNo > hs.dial {
		return nil, nil, errors.New("a newer connection is open")
	}
	if silent, err = t.claim(c); err != nil {
		return nil, nil, err
	}
	t.st.inbound[key] = c
	return old, silent, nil
}

func (t *Transport) unregister(key inboundKey, c *conn) {
	c.close(errors.New("served"))
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.st.inbound[key] == c {
		delete(t.st.inbound, key)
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
	slots := make(chan struct{}, c.t.cfg.MaxCalls)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for {
		f, err := c.read(c.t.cfg.MaxFrameBytes)
		if err != nil {
			c.close(err)
			return
		}
		switch f.typ {
		case framePing:
			if c.provisional() {
				c.close(errors.New("cluster id became known"))
				return
			}
			c.send(endFrame(beginFrame(c.t.buffer(headerSize), framePong, 0, 0)))
		case frameCall:
			c.serveCall(ctx, f, slots)
		case frameHello, frameAppend, frameVote, framePreVote, frameTimeout:
			w := workers[f.group]
			if w == nil {
				c.t.dropWorkers(workers)
				w = &worker{frames: make(chan frame, c.t.cfg.GroupQueue), quit: make(chan struct{})}
				workers[f.group] = w
				wg.Go(func() { c.work(w) })
			}
			select {
			case w.frames <- f:
			default:
				c.t.count.Busy.Add(1)
				c.answer(f, statusBusy, "")
			}
		default:
			c.close(fmt.Errorf("%w: frame of type %d on a control connection", ErrProtocol, f.typ))
			return
		}
	}
}

// runWorker handles a worker's frames until the connection ends or the worker is dropped.
func (c *conn) work(w *worker) {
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
		c.handle(w, f)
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
func (c *conn) reply(f frame, size int, fill func([]byte) []byte) {
	b := beginFrame(c.t.buffer(headerSize+1+size), frameReply, f.group, f.req)
	c.send(endFrame(fill(append(b, byte(statusOK)))))
}

// maxText bounds the text of an error reply.
const maxText = 1 << 10

// replyError replies to a request with a status other than statusOK.
func (c *conn) answer(f frame, s status, text string) {
	text = cut(text, maxText)
	b := beginFrame(c.t.buffer(headerSize+1+len(text)), frameReply, f.group, f.req)
	c.send(endFrame(append(append(b, byte(s)), text...)))
}
