package transport

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

const (
	connBuffer = 64 << 10
	// writeQueue is how many frames may wait for the writer before senders wait.
	writeQueue = 64
	// flushFrames bounds how many frames are gathered before a flush.
	flushFrames = 64
)

// conn is one connection past its handshake. Frames go out through one writer
// goroutine in the order in which they were queued; one goroutine reads.
type conn struct {
	transport *Transport
	netConn   net.Conn
	reader    *bufio.Reader
	peer      string
	kind      connKind
	group     uint32 // of an inbound snapshot connection
	serial    uint64 // increases with each connection that this node dials or accepts
	dialer    bool
	// ownCluster is the cluster ID that this side sent in the handshake; see learnedClusterID.
	ownCluster string
	// boot is the nonce of the peer's process. With dialNumber it orders the peer's inbound connections; see handshake.
	boot, dialNumber uint64

	out  chan []byte
	done chan struct{}
	once sync.Once
	// drained is closed when an inbound connection has stopped passing frames to Raft.
	drained chan struct{}

	received atomic.Int64 // uptime of the last frame received
	suspect  atomic.Bool  // a request timed out, so the watchdog should ping the peer now
	acked    atomic.Int64 // snapshot bytes acknowledged; -1 until the receiver has named its start offset
	acks     chan struct{}

	mu    sync.Mutex
	state struct { // guarded by mu
		cause   error
		pending map[uint64]chan reply
		hellos  map[uint32]*helloState
	}
}

// reply is the result of one request.
type reply struct {
	status  status
	payload []byte
	err     error // the connection ended first
}

func (t *Transport) newConn(nc net.Conn, br *bufio.Reader, peer string, kind connKind) *conn {
	c := &conn{
		transport: t, netConn: nc, reader: br, peer: peer, kind: kind, serial: t.serials.Add(1),
		out: make(chan []byte, writeQueue), done: make(chan struct{}),
		drained: make(chan struct{}), acks: make(chan struct{}, 1),
	}
	c.state.pending = map[uint64]chan reply{}
	c.state.hellos = map[uint32]*helloState{}
	c.acked.Store(-1)
	c.received.Store(int64(t.uptime()))
	return c
}

// close ends the connection and fails its pending requests. Only the first cause is kept.
func (c *conn) close(cause error) {
	c.once.Do(func() {
		c.mu.Lock()
		c.state.cause = cause
		pending := c.state.pending
		c.state.pending = nil
		c.mu.Unlock()
		close(c.done)
		_ = c.netConn.Close() // cause is the more useful error
		for _, ch := range pending {
			ch <- reply{err: c.lostError()}
		}
		if errors.Is(cause, ErrProtocol) {
			c.transport.counters.ProtocolErrors.Add(1)
		}
		c.transport.log.Debug(
			"connection closed",
			zap.String("peer", c.peer),
			zap.Bool("dialer", c.dialer),
			zap.Error(cause),
		)
	})
}

// lostError returns the error of a request that failed because the connection ended.
func (c *conn) lostError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Errorf("%w: connection to %s: %w", ErrUnreachable, c.peer, c.state.cause)
}

func (c *conn) alive() bool {
	select {
	case <-c.done:
		return false
	default:
		return true
	}
}

// learnedClusterID reports whether this node has learned its cluster ID since the handshake. The connection must then
// be closed, so that the next handshake checks the ID.
func (c *conn) learnedClusterID() bool {
	return c.ownCluster == "" && c.transport.cfg.ClusterID() != ""
}

// wait bounds how long a caller waits: by a deadline, by the closing of the group, and by the caller's context.
type wait struct {
	timeout    time.Duration
	expired    <-chan time.Time
	quit       <-chan struct{} // the group was closed; nil = none
	canceledBy <-chan struct{} // the caller's context; nil = none
}

// queueFrame hands a frame to the writer.
func (c *conn) queueFrame(b []byte, w *wait) error {
	select {
	case <-c.done:
		return c.lostError()
	default:
	}
	select {
	case c.out <- b:
		return nil
	case <-c.done:
		return c.lostError()
	case <-w.expired:
		c.suspect.Store(true)
		return w.timeoutError(c)
	case <-w.quit:
		return ErrClosed
	case <-w.canceledBy:
		return w.canceledError(c)
	}
}

func (w *wait) timeoutError(c *conn) error {
	c.transport.counters.Timeouts.Add(1)
	return fmt.Errorf("%w: %s after %v", ErrTimeout, c.peer, w.timeout)
}

func (w *wait) canceledError(c *conn) error {
	return fmt.Errorf("%w: %s: the request was canceled", ErrTimeout, c.peer)
}

// writeLoop writes queued frames until the connection ends. On a dialled connection it also pings, so that both sides
// receive something within IdleTimeout, and closes a connection that has gone silent.
func (c *conn) writeLoop() {
	bw := bufio.NewWriterSize(c.netConn, connBuffer)
	var tick <-chan time.Time
	watch := watchdog{conn: c}
	if c.dialer {
		ticker := time.NewTicker(min(c.transport.cfg.HeartbeatTimeout/4, c.transport.cfg.pingEvery()/2))
		defer ticker.Stop()
		tick = ticker.C
	}
	for {
		var err error
		select {
		case <-c.done:
			return
		case b := <-c.out:
			err = c.writeAndFlush(bw, b)
		case <-tick:
			var ping bool
			ping, err = watch.tick(c.transport.uptime())
			if ping && err == nil {
				err = c.writeAndFlush(bw, endFrame(beginFrame(c.transport.getBuffer(headerSize), framePing, 0, 0)))
			}
		}
		if err != nil {
			c.close(err)
			return
		}
	}
}

// writeAndFlush writes b and whatever else is queued, then flushes.
func (c *conn) writeAndFlush(bw *bufio.Writer, b []byte) error {
	if err := c.netConn.SetWriteDeadline(time.Now().Add(c.transport.cfg.AppendTimeout)); err != nil {
		return err
	}
	for n := 1; ; n++ {
		if _, err := bw.Write(b); err != nil {
			return err
		}
		c.transport.counters.FramesSent.Add(1)
		c.transport.counters.BytesSent.Add(uint64(len(b)))
		c.transport.putBuffer(b)
		if n == flushFrames {
			return bw.Flush()
		}
		select {
		case b = <-c.out:
		default:
			return bw.Flush()
		}
	}
}

// nextFrame reads the next frame: its first byte within IdleTimeout, the rest within AppendTimeout.
func (c *conn) nextFrame(limit int) (frame, error) {
	if err := c.netConn.SetReadDeadline(time.Now().Add(c.transport.cfg.IdleTimeout)); err != nil {
		return frame{}, err
	}
	f, n, err := readHeader(c.reader, limit)
	if err != nil {
		return frame{}, err
	}
	if n > c.reader.Buffered() {
		if err := c.netConn.SetReadDeadline(time.Now().Add(c.transport.cfg.AppendTimeout)); err != nil {
			return frame{}, err
		}
	}
	f.payload, err = readPayload(c.reader, n)
	if err != nil {
		return frame{}, err
	}
	c.received.Store(int64(c.transport.uptime()))
	c.transport.counters.FramesReceived.Add(1)
	c.transport.counters.BytesReceived.Add(uint64(headerSize + n))
	return f, nil
}

// watchdog decides when to ping and when a connection is dead.
type watchdog struct {
	conn     *conn
	pingedAt time.Duration // uptime of the last ping
	probedAt time.Duration // uptime of a ping, after a timed-out request, that must get a reply; 0 = none
}

// tick updates the watchdog, and reports whether a ping is due or returns the reason to close the connection. After a
// request has timed out, the peer is pinged at once, and must send something within a heartbeat timeout.
func (w *watchdog) tick(now time.Duration) (ping bool, err error) {
	cfg, heard := &w.conn.transport.cfg, time.Duration(w.conn.received.Load())
	if now-heard > cfg.IdleTimeout {
		return false, fmt.Errorf("%w: nothing received for %v", ErrTimeout, now-heard)
	}
	if w.conn.learnedClusterID() {
		return false, errors.New("cluster id became known")
	}
	if w.probedAt != 0 && heard < w.probedAt && now-w.probedAt > cfg.HeartbeatTimeout {
		return false, fmt.Errorf("%w: no reply to a ping for %v", ErrTimeout, now-w.probedAt)
	}
	if w.probedAt != 0 && heard >= w.probedAt {
		w.probedAt = 0
	}
	if w.probedAt == 0 && w.conn.suspect.Swap(false) {
		w.probedAt, w.pingedAt = now, now
		return true, nil
	}
	if now-w.pingedAt >= cfg.pingEvery() {
		w.pingedAt = now
		return true, nil
	}
	return false, nil
}
