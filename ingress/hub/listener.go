package hub

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// clientListener replaces nats-server's listener for clients, so that the hub can stop reading from a single one.
type clientListener struct {
	net.Listener

	hub    *Hub
	admits func(net.Conn) bool // Config.Admit
	conns  sync.Map            // remote address to *pausableConn
	full   atomic.Bool         // the last connection was not admitted

	rejecting atomic.Int32 // see maxRejecting
}

// listenForClients opens the client port and hands it to the server, which must not have started. If the port cannot be
// opened, it leaves the server to try again and report the error.
func (h *Hub) listenForClients(ctx context.Context) error {
	config := net.ListenConfig{KeepAlive: -1} // as in nats-server, which sends pings instead
	l, err := config.Listen(ctx, "tcp", net.JoinHostPort(h.opts.Host, strconv.Itoa(h.opts.Port)))
	if err != nil {
		return nil //nolint:nilerr // see above
	}
	h.listener.Listener, h.listener.hub, h.listener.admits = l, h, h.plan.cfg.Admit
	return setListener(h.srv, &h.listener)
}

// abortStart stops a server that failed to start. Its accept loop may never have run, and Shutdown would wait for that
// loop to end if the server still had the listener.
func (h *Hub) abortStart() {
	if h.listener.Listener != nil {
		_ = setListener(h.srv, nil) // if this fails, the listener was never set
		defer func() { _ = h.listener.Close() }()
	}
	h.Stop()
}

// Accept implements net.Listener.
func (l *clientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	for err == nil && !l.admit(conn) {
		conn, err = l.Listener.Accept()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn, err
	}
	c := &pausableConn{TCPConn: tcp, listener: l, changed: make(chan struct{}, 1)}
	c.uploader.hub = l.hub
	l.conns.Store(c.RemoteAddr().String(), c)
	return c, nil
}

// maxRejecting bounds the rejected connections that stay open until their clients have read the reason.
const maxRejecting = 4

// admit closes a connection that Config.Admit rejects. A client that expects TLS could not read the reason.
func (l *clientListener) admit(conn net.Conn) bool {
	full := l.admits != nil && !l.admits(conn)
	if l.full.Store(full); !full {
		return true
	}
	if l.hub.opts.TLSConfig != nil || l.rejecting.Load() >= maxRejecting {
		_ = conn.Close()
		return false
	}
	l.rejecting.Add(1)
	go func() {
		defer l.rejecting.Add(-1)
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_, _ = conn.Write([]byte(`INFO {"proto":1,"headers":true}` + "\r\n-ERR 'maximum connections exceeded'\r\n"))
		_, _ = io.Copy(io.Discard, conn) // a client reads the error only if it could send its CONNECT
		_ = conn.Close()
	}()
	return false
}

// find returns the connection from a remote address, or nil.
func (l *clientListener) find(addr string) *pausableConn {
	v, _ := l.conns.Load(addr)
	c, _ := v.(*pausableConn)
	return c
}

// pausableConn embeds the concrete type, which keeps the server's vectored writes.
type pausableConn struct {
	*net.TCPConn

	listener *clientListener
	until    atomic.Pointer[time.Time] // the end of the pause; nil if there is none
	changed  chan struct{}
	// uploading is the time until which the client counts as an uploader, or nil.
	uploading atomic.Pointer[time.Time]
	unchecked int // bytes read since the last call of awaitRoom
	uploader  uploader
}

// pause makes reads wait for d from now, in place of any earlier pause. A read in progress still completes.
func (c *pausableConn) pause(d time.Duration) {
	c.until.Store(new(time.Now().Add(d)))
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// Read implements net.Conn.
func (c *pausableConn) Read(p []byte) (int, error) {
	if c.uploader.beforeRead() { // a pause would hold up the uploads behind it
		return c.uploader.readInTurn(c.TCPConn, p)
	}
	for until := c.until.Load(); until != nil; until = c.until.Load() {
		select {
		case <-c.changed:
		case <-time.After(time.Until(*until)):
			c.until.CompareAndSwap(until, nil)
		}
	}
	if c.unchecked >= uploadStep {
		c.unchecked = 0
		if until := c.uploading.Load(); until != nil && time.Now().Before(*until) {
			c.listener.hub.awaitRoom()
		}
	}
	n, err := c.TCPConn.Read(p)
	c.unchecked += n
	if n >= bulkRead {
		c.uploader.findParser(c.RemoteAddr())
	}
	return n, err
}

// Close implements net.Conn.
func (c *pausableConn) Close() error {
	c.listener.conns.CompareAndDelete(c.RemoteAddr().String(), c)
	c.pause(0)
	c.uploader.close()
	return c.TCPConn.Close()
}
