package transport

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Transport is a node's port for all groups. Create it with New, and then call Run.
type Transport struct {
	cfg      Config
	log      *zap.Logger
	listener net.Listener
	boot     uint64
	start    time.Time
	counters Counters
	dials    atomic.Uint64 // numbers this node's dials
	claim    atomic.Pointer[Claim]
	serials  atomic.Uint64 // numbers connections, inbound and outbound
	requests atomic.Uint64
	pacer    pacer
	buffers  sync.Pool // of *[]byte, for frames on their way out

	closing chan struct{} // Close was called
	closed  chan struct{} // shutdown began; everything ends
	ended   chan struct{} // Run returned
	wg      sync.WaitGroup

	mu    sync.Mutex
	state struct { // guarded by mu
		// run starts a goroutine under the context of Run; nil before Run and after shutdown.
		run          func(func(context.Context))
		waiting      []func(context.Context) // to start when Run is called
		started      bool
		stopped      bool
		closeOnce    bool
		groups       map[uint32]*GroupTransport
		quarantine   map[uint32]string
		handlers     map[uint8]Handler
		links        map[string]*link
		inbound      map[inboundKey]*conn
		inboundCount int
		processes    map[string]*process             // by peer
		rejections   map[string]*duplicateRejections // by peer
	}
}

// New checks the configuration and opens the listener, so that Addr is known.
// Nothing is accepted or dialled before Run; Close releases the listener.
func New(cfg Config) (*Transport, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	l, err := cfg.Network.Listen(cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("transport: %w", err)
	}
	t := &Transport{
		cfg: cfg, log: cfg.Logger, listener: l,
		boot: newBootNonce(), start: time.Now(),
		closing: make(chan struct{}), closed: make(chan struct{}), ended: make(chan struct{}),
	}
	t.buffers.New = func() any { return new([]byte) }
	t.state.groups = map[uint32]*GroupTransport{}
	t.state.quarantine = map[uint32]string{}
	t.state.handlers = map[uint8]Handler{}
	t.state.links = map[string]*link{}
	t.state.inbound = map[inboundKey]*conn{}
	t.state.processes = map[string]*process{}
	t.state.rejections = map[string]*duplicateRejections{}
	return t, nil
}

// newBootNonce returns a random number that distinguishes this process from others with its node ID.
func newBootNonce() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return binary.BigEndian.Uint64(b[:])
}

// Addr returns the address that the listener is bound to.
func (t *Transport) Addr() net.Addr { return t.listener.Addr() }

// Counters returns the transport's event counters.
func (t *Transport) Counters() *Counters { return &t.counters }

// Run accepts and serves connections until ctx ends or Close is called, then
// closes all connections, waits for every goroutine and returns nil. It may be
// called once; again, or after Close, it returns ErrClosed.
func (t *Transport) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.mu.Lock()
	if t.state.started || t.state.stopped {
		t.mu.Unlock()
		return ErrClosed
	}
	t.state.started = true
	t.state.run = func(fn func(context.Context)) { t.wg.Go(func() { fn(ctx) }) }
	t.state.run(t.acceptLoop)
	for _, fn := range t.state.waiting {
		t.state.run(fn)
	}
	t.state.waiting = nil
	t.mu.Unlock()
	defer close(t.ended)

	select {
	case <-ctx.Done():
	case <-t.closing:
	}
	t.stop()
	cancel()
	t.wg.Wait()
	return nil
}

// stop begins the shutdown, and does not wait for it.
func (t *Transport) stop() {
	t.mu.Lock()
	first := !t.state.stopped
	t.state.stopped = true
	t.state.run, t.state.waiting = nil, nil
	t.mu.Unlock()
	if first {
		close(t.closed)
		_ = t.listener.Close() // nothing else can be done about a listener that does not close
	}
}

// Close ends Run and waits for it. Close the groups first. It is idempotent.
func (t *Transport) Close() error {
	t.mu.Lock()
	if !t.state.closeOnce {
		t.state.closeOnce = true
		close(t.closing)
	}
	started := t.state.started
	t.mu.Unlock()
	if started {
		<-t.ended
	} else {
		t.stop()
	}
	return nil
}

// spawn starts fn under the context of Run, or when Run is called. It reports
// false once the transport is closed.
func (t *Transport) spawn(fn func(context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.state.stopped:
		return false
	case t.state.run == nil:
		t.state.waiting = append(t.state.waiting, fn)
	default:
		t.state.run(fn)
	}
	return true
}

// Quarantine rejects all frames of a group from now on, in both directions, and tells peers the reason. The group's
// transport, if any, must still be closed.
func (t *Transport) Quarantine(group uint32, reason string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state.quarantine[group] = reason
}

// Unquarantine ends a quarantine, so that a group transport can be created again.
func (t *Transport) Unquarantine(group uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.state.quarantine, group)
}

func (t *Transport) quarantined(group uint32) (string, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	reason, ok := t.state.quarantine[group]
	return reason, ok
}

// lookupGroup finds the current transport of a group for an inbound frame.
func (t *Transport) lookupGroup(id uint32) (*GroupTransport, status, string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if reason, ok := t.state.quarantine[id]; ok {
		t.counters.Quarantined.Add(1)
		return nil, statusQuarantine, reason
	}
	g := t.state.groups[id]
	if g == nil {
		t.counters.UnknownGroup.Add(1)
		return nil, statusNoGroup, ""
	}
	return g, statusOK, ""
}

func (t *Transport) linkTo(node string) *link {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.state.links[node]
	if l == nil {
		l = &link{transport: t, node: node}
		t.state.links[node] = l
	}
	return l
}

const (
	acceptBackoffMin = 5 * time.Millisecond
	acceptBackoffMax = time.Second
)

// acceptLoop serves the listener until it is closed.
func (t *Transport) acceptLoop(ctx context.Context) {
	backoff := acceptBackoffMin
	for {
		nc, err := t.listener.Accept()
		if err == nil {
			backoff = acceptBackoffMin
			if !t.reserveInbound() {
				t.cfg.Rejected(nc.RemoteAddr(), ErrTooManyConnections)
				_ = nc.Close() // the peer sees it end
			} else if !t.spawn(func(ctx context.Context) { t.serveInbound(ctx, nc) }) {
				_ = nc.Close() // closing: the peer sees it end
			}
			continue
		}
		if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}
		t.log.Warn("cannot accept a connection on the Raft port; retrying",
			zap.Error(err), zap.Duration("retry_in", backoff))
		select {
		case <-ctx.Done():
			return
		case <-time.After(backoff):
			backoff = min(2*backoff, acceptBackoffMax)
		}
	}
}

// reserveInbound counts one more inbound connection, unless Config.MaxInbound are open.
func (t *Transport) reserveInbound() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.state.inboundCount >= t.cfg.MaxInbound {
		t.counters.HandshakeRefused.Add(1)
		return false
	}
	t.state.inboundCount++
	return true
}

// uptime returns the time since New. It is the monotonic clock of the idle checks.
func (t *Transport) uptime() time.Duration { return time.Since(t.start) }

// getBuffer returns an empty buffer for a frame. The connection's writer returns it with putBuffer.
func (t *Transport) getBuffer(size int) []byte {
	p, _ := t.buffers.Get().(*[]byte)
	if cap(*p) < size {
		*p = make([]byte, 0, size)
	}
	return (*p)[:0]
}

func (t *Transport) putBuffer(b []byte) { t.buffers.Put(&b) }
