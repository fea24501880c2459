package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"
)

// This file is the dialling side of a connection: the dial, the handshake, and the matching of replies to requests.

// link is the outbound side to one node: at most one control connection, which is dialled when a request needs it.
type link struct {
	transport *Transport
	node      string

	mu    sync.Mutex
	state struct { // guarded by mu
		conn    *conn
		dialing chan struct{} // closed when the dial in progress is over; nil = none
		err     error         // of the last dial
		retry   time.Duration // uptime before which a failed dial is not repeated
	}
}

// maxRedials bounds how often one request dials when connections end as soon as they are made.
const maxRedials = 2

// acquire returns the live connection, or waits for one to be dialled.
func (l *link) acquire(w *wait) (*conn, error) {
	for tries := 0; ; tries++ {
		l.mu.Lock()
		if l.state.conn != nil && l.state.conn.alive() {
			c := l.state.conn
			l.mu.Unlock()
			return c, nil
		}
		if l.state.dialing == nil {
			if tries > maxRedials {
				l.mu.Unlock()
				return nil, fmt.Errorf("%w: connections to %s close immediately", ErrUnreachable, l.node)
			}
			if l.state.err != nil && (tries > 0 || l.transport.uptime() < l.state.retry) {
				err := l.state.err
				l.mu.Unlock()
				return nil, err
			}
			if !l.startDial() {
				l.mu.Unlock()
				return nil, ErrClosed
			}
		}
		dialing := l.state.dialing
		l.mu.Unlock()
		select {
		case <-dialing:
		case <-w.expired:
			l.transport.counters.Timeouts.Add(1)
			return nil, fmt.Errorf(
				"%w: %w: dialling %s for more than %v",
				ErrUnreachable,
				ErrTimeout,
				l.node,
				w.timeout,
			)
		case <-w.quit:
			return nil, ErrClosed
		case <-l.transport.closed:
			return nil, ErrClosed
		case <-w.canceledBy:
			return nil, fmt.Errorf("%w: dialling %s: the request was canceled", ErrTimeout, l.node)
		}
	}
}

// startDial starts a dial. It reports false once the transport is closed. l.mu is held.
func (l *link) startDial() bool {
	l.state.dialing = make(chan struct{})
	if !l.transport.spawn(l.dial) {
		close(l.state.dialing)
		l.state.dialing = nil
		return false
	}
	return true
}

// dial creates the connection, and then reads its replies until it ends.
func (l *link) dial(ctx context.Context) {
	c, err := l.transport.dial(ctx, l.node, kindControl, 0)
	l.mu.Lock()
	l.state.conn, l.state.err = c, err
	if err != nil {
		l.state.retry = l.transport.uptime() + l.transport.cfg.redialPause()
	}
	close(l.state.dialing)
	l.state.dialing = nil
	l.mu.Unlock()
	if err != nil {
		l.transport.log.Debug("dial failed", zap.String("peer", l.node), zap.Error(err))
		return
	}
	c.readReplies(ctx)
}

// current returns the live connection or nil.
func (l *link) current() *conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state.conn != nil && l.state.conn.alive() {
		return l.state.conn
	}
	return nil
}

// dial connects to a node, completes the handshake and starts the connection's writer. The caller must run readReplies.
func (t *Transport) dial(ctx context.Context, node string, kind connKind, group uint32) (*conn, error) {
	t.counters.Dials.Add(1)
	c, err := t.connect(ctx, node, kind, group)
	if err != nil {
		t.counters.DialErrors.Add(1)
		return nil, fmt.Errorf("%w: %s: %w", ErrUnreachable, node, err)
	}
	if !t.spawn(func(context.Context) { c.writeLoop() }) {
		_ = c.netConn.Close() // it was never used
		return nil, ErrClosed
	}
	return c, nil
}

func (t *Transport) connect(ctx context.Context, node string, kind connKind, group uint32) (*conn, error) {
	addr, ok := t.cfg.Resolve(node)
	if !ok {
		return nil, errors.New("no address known")
	}
	deadline := time.Now().Add(t.cfg.HandshakeTimeout)
	dctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	nc, err := t.cfg.Network.Dial(dctx, addr)
	if err != nil {
		return nil, err
	}
	raw := nc
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() }) // unblocks the handshake
	defer stop()
	c, err := t.dialHandshake(nc, deadline, node, kind, group)
	if err != nil {
		_ = raw.Close() // the handshake's error matters
		if errors.Is(err, ErrOtherCluster) || errors.Is(err, ErrWrongNode) {
			t.cfg.Rejected(raw.RemoteAddr(), err)
		}
		return nil, err
	}
	if err := t.claimDialled(c); err != nil {
		c.close(err)
		return nil, err
	}
	t.clearDuplicateRejections(node)
	return c, nil
}

// dialHandshake is the dialer's side of the handshake.
func (t *Transport) dialHandshake(
	nc net.Conn,
	deadline time.Time,
	node string,
	kind connKind,
	group uint32,
) (*conn, error) {
	if err := nc.SetDeadline(deadline); err != nil {
		return nil, err
	}
	nc, err := t.secure(nc, true)
	if err != nil {
		return nil, err
	}
	own := t.cfg.ClusterID()
	hs := handshake{
		version: Protocol, kind: kind, cluster: own, from: t.cfg.NodeID, to: node,
		boot: t.boot, dial: t.dials.Add(1),
	}
	var request uint64
	if t.cfg.ClaimsNothing {
		request = claimsNothing
	}
	b := endFrame(appendHandshake(beginFrame(nil, frameHandshake, group, request), hs))
	if _, err := nc.Write(b); err != nil {
		return nil, fmt.Errorf("handshake: %w", err)
	}
	br := bufio.NewReaderSize(nc, connBuffer)
	f, err := readFrame(br, maxHandshake)
	if err != nil {
		return nil, fmt.Errorf("handshake: %w", err)
	}
	if f.typ != frameWelcome {
		return nil, fmt.Errorf("%w: reply of type %d to a handshake", ErrProtocol, f.typ)
	}
	w, err := parseWelcome(f.payload)
	if err != nil {
		return nil, err
	}
	if w.rejection != "" {
		if own != "" && w.cluster != "" && own != w.cluster {
			return nil, fmt.Errorf("%w: %w: %s", ErrRefused, ErrOtherCluster, w.rejection)
		}
		if w.duplicateAt != "" {
			t.recordDuplicateRejection(node, w.duplicateAt)
			return nil, fmt.Errorf("%w: %w: %s", ErrRefused, ErrTwin, w.rejection)
		}
		return nil, fmt.Errorf("%w: %s", ErrRefused, w.rejection)
	}
	if w.version != Protocol {
		return nil, fmt.Errorf("%w: peer speaks version %d, this node %d", ErrProtocol, w.version, Protocol)
	}
	if err := checkIdentity(own, w.cluster, node, w.node); err != nil {
		return nil, err
	}
	if err := nc.SetDeadline(time.Time{}); err != nil {
		return nil, err
	}
	c := t.newConn(nc, br, node, kind)
	c.dialer = true
	c.ownCluster = own
	c.boot = w.boot
	return c, nil
}

func (t *Transport) secure(nc net.Conn, client bool) (net.Conn, error) {
	if t.cfg.Secure == nil {
		return nc, nil
	}
	s, err := t.cfg.Secure(nc, client)
	if err != nil {
		return nil, fmt.Errorf("secure the connection: %w", err)
	}
	return s, nil
}

// readReplies reads replies, pongs and snapshot acks from a dialled connection until it ends.
func (c *conn) readReplies(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() { c.close(ErrClosed) })
	defer stop()
	for {
		f, err := c.nextFrame(c.transport.cfg.MaxFrameBytes)
		if err != nil {
			c.close(err)
			return
		}
		switch f.typ {
		case framePong:
		case frameReply:
			c.deliverReply(f)
		case frameSnapAck:
			d := decoder{rest: f.payload}
			n := d.i64()
			if err := d.end(); err != nil {
				c.close(err)
				return
			}
			c.acked.Store(n)
			select {
			case c.acks <- struct{}{}:
			default:
			}
		default:
			c.close(fmt.Errorf("%w: frame of type %d on a dialled connection", ErrProtocol, f.typ))
			return
		}
	}
}

// deliverReply passes a reply to the request that waits for it. A late reply is dropped.
func (c *conn) deliverReply(f frame) {
	d := decoder{rest: f.payload}
	r := reply{status: status(d.u8()), payload: d.rest}
	if d.err != nil {
		c.close(d.err)
		return
	}
	c.mu.Lock()
	ch := c.state.pending[f.req]
	delete(c.state.pending, f.req)
	c.mu.Unlock()
	if ch != nil {
		ch <- r
	}
}

// expectReply registers a request. Its channel receives exactly one reply, unless forgetRequest is called.
func (c *conn) expectReply(req uint64) (chan reply, error) {
	c.mu.Lock()
	if c.state.pending == nil {
		c.mu.Unlock()
		return nil, c.lostError()
	}
	defer c.mu.Unlock()
	ch := make(chan reply, 1)
	c.state.pending[req] = ch
	return ch, nil
}

func (c *conn) forgetRequest(req uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.state.pending, req)
}

// roundTrip sends a request and waits for its reply. fill appends the payload.
func (c *conn) roundTrip(
	typ frameType,
	group uint32,
	size int,
	w *wait,
	fill func([]byte) []byte,
) (reply, error) {
	req := c.transport.requests.Add(1)
	ch, err := c.expectReply(req)
	if err != nil {
		return reply{}, err
	}
	b := endFrame(fill(beginFrame(c.transport.getBuffer(headerSize+size), typ, group, req)))
	if err := c.queueFrame(b, w); err != nil {
		c.forgetRequest(req)
		return reply{}, err
	}
	return c.awaitReply(req, ch, w)
}

// awaitReply waits for the reply to a request that was queued.
func (c *conn) awaitReply(req uint64, ch chan reply, w *wait) (reply, error) {
	select {
	case r := <-ch:
		return r, r.err
	case <-w.expired:
		c.forgetRequest(req)
		c.suspect.Store(true)
		return reply{}, w.timeoutError(c)
	case <-w.quit:
		c.forgetRequest(req)
		return reply{}, ErrClosed
	case <-w.canceledBy:
		c.forgetRequest(req)
		return reply{}, w.canceledError(c)
	}
}

// asError returns the error for a reply's status, or nil for statusOK.
func (r reply) asError(node string) error {
	text := string(r.payload)
	switch r.status {
	case statusOK:
		return nil
	case statusRemote:
		return &RemoteError{NodeID: node, Text: text}
	case statusEmbargo:
		return fmt.Errorf("%w at %s", ErrEmbargo, node)
	case statusHello:
		return fmt.Errorf("%w: %s: hello: %s", ErrRefused, node, text)
	default:
		return &rejectionError{node: node, status: r.status, text: text}
	}
}

func (s status) describe(text string) string {
	names := map[status]string{
		statusNoGroup:    "unknown group",
		statusQuarantine: "group quarantined",
		statusReceiver:   "the node has a different incarnation of the replica",
		statusSender:     "the sender does not match its hello",
		statusNeedHello:  "hello needed",
		statusBusy:       "queue full",
		statusNotLeader:  "not from the current leader",
		statusNoHandler:  "no handler for this kind",
		statusMalformed:  "malformed",
		statusClosing:    "closing",
	}
	name, ok := names[s]
	if !ok {
		name = fmt.Sprintf("status %d", s)
	}
	if text != "" {
		name += ": " + text
	}
	return name
}
