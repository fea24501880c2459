package proxy

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	chunkSize = 32 << 10
	// catchUp is how much unused time a slow link makes up for, so that late timers do not lower its rate.
	catchUp = 50 * time.Millisecond
)

// A Proxy forwards the connections to its loopback address. Its methods may be called from any goroutine.
type Proxy struct {
	listener net.Listener
	up, down direction
	accepted atomic.Int64

	mu     sync.Mutex
	target string
	thawed chan struct{} // nil unless the proxy is frozen
	conns  map[*conn]struct{}
	closed bool
}

type conn struct {
	drop, dropServer context.CancelFunc
	silent           atomic.Bool
}

// Start forwards connections to the address target until the test ends. If target refuses one, the client's is closed.
func Start(tb testing.TB, target string) *Proxy {
	tb.Helper()
	listener, err := new(net.ListenConfig).Listen(tb.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	p := &Proxy{listener: listener, target: target, conns: map[*conn]struct{}{}}
	ctx := context.WithoutCancel(tb.Context()) // cleanups that run before this one may still need the path
	var running sync.WaitGroup
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			running.Go(func() { p.serve(ctx, client) })
		}
	})
	tb.Cleanup(func() {
		p.Close()
		running.Wait()
	})
	return p
}

// Addr returns the host and port that clients dial.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Accepted returns the number of connections so far.
func (p *Proxy) Accepted() int64 { return p.accepted.Load() }

// Bytes returns how many bytes have passed to the target, and from it.
func (p *Proxy) Bytes() (up, down int64) { return p.up.bytes.Load(), p.down.bytes.Load() }

// Limit sets the bytes per second to the target and from it, which all connections share. Zero means no limit.
func (p *Proxy) Limit(up, down int64) {
	p.up.rate.Store(up)
	p.down.rate.Store(down)
}

// Delay holds back each read from the target for a time. A client that waits for replies sees a longer round trip.
func (p *Proxy) Delay(latency time.Duration) { p.down.latency.Store(int64(latency)) }

// Freeze holds back the bytes of all connections, including new ones, as a stopped server does.
func (p *Proxy) Freeze() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.thawed == nil {
		p.thawed = make(chan struct{})
	}
}

// Thaw ends a Freeze, and delivers the bytes that were held back.
func (p *Proxy) Thaw() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.thawed != nil {
		close(p.thawed)
		p.thawed = nil
	}
}

// Drop closes the present connections.
func (p *Proxy) Drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.drop()
	}
}

// DropSilently closes the present connections without notifying their clients, whose bytes are discarded from then on.
func (p *Proxy) DropSilently() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.silent.Store(true)
		c.dropServer()
	}
}

// Redirect closes the present connections, and forwards new ones to another address.
func (p *Proxy) Redirect(target string) {
	p.mu.Lock()
	p.target = target
	p.mu.Unlock()
	p.Drop()
}

// Close closes the present connections, and refuses new ones.
func (p *Proxy) Close() {
	_ = p.listener.Close() // it may be closed already
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.Drop()
}

func (p *Proxy) serve(ctx context.Context, client net.Conn) {
	ctx, drop := context.WithCancel(ctx)
	defer drop()
	context.AfterFunc(ctx, func() { _ = client.Close() })
	ctx, dropServer := context.WithCancel(ctx)
	defer dropServer()
	c := &conn{drop: drop, dropServer: dropServer}

	p.mu.Lock()
	target, closed := p.target, p.closed
	p.conns[c] = struct{}{}
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.conns, c)
	}()
	if closed {
		return
	}
	p.accepted.Add(1)
	server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })

	var download sync.WaitGroup
	defer download.Wait()
	download.Go(func() {
		if p.forward(ctx, client, server, &p.down); !c.silent.Load() {
			drop()
		}
	})
	p.forward(ctx, server, client, &p.up)
	// If the server has closed the connection, its last bytes may give the reason, and must still reach the client.
	_, _ = io.Copy(io.Discard, client)
	drop()
}

// forward copies bytes until either side or ctx ends.
func (p *Proxy) forward(ctx context.Context, to io.Writer, from io.Reader, d *direction) {
	for buf := make([]byte, chunkSize); ; {
		n, readErr := from.Read(buf)
		d.pace(ctx, n)
		if p.awaitThaw(ctx); ctx.Err() != nil {
			return
		}
		d.bytes.Add(int64(n))
		if _, err := to.Write(buf[:n]); err != nil || readErr != nil {
			return
		}
	}
}

func (p *Proxy) awaitThaw(ctx context.Context) {
	p.mu.Lock()
	thawed := p.thawed
	p.mu.Unlock()
	if thawed != nil {
		select {
		case <-thawed:
		case <-ctx.Done():
		}
	}
}

// A direction is one half of the link.
type direction struct {
	rate, bytes, latency atomic.Int64

	mu        sync.Mutex
	busyUntil time.Time
}

// pace waits until the link has carried n more bytes.
func (d *direction) pace(ctx context.Context, n int) {
	wait := time.Duration(d.latency.Load())
	if rate := d.rate.Load(); rate != 0 {
		d.mu.Lock()
		busy := max(time.Until(d.busyUntil), -catchUp) + time.Duration(int64(n)*int64(time.Second)/rate)
		d.busyUntil = time.Now().Add(busy)
		d.mu.Unlock()
		wait += busy
	}
	if wait <= 0 {
		return
	}
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
}
