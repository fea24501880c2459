package hub

import (
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// clientBacklog is how many bytes may wait in the server for one of our client connections before publishers pause.
	clientBacklog = 8 << 20
	// checkBacklogEvery is how many bytes a client connection reads between two checks of its backlog.
	checkBacklogEvery = 256 << 10
	// throttlePoll is the pause between two checks while publishers wait.
	throttlePoll = 2 * time.Millisecond
	// maxPause bounds one pause. A paused publisher holds the lock of nats-server's logger, which a reload needs.
	maxPause = 2 * time.Second
)

// throttle is the back-pressure on publishers. nats-server stalls a client that publishes to a connection with a
// backlog, but for at most 5 ms, so many publishers together outrun any receiver. It logs the end of such a stall from
// the publisher's read loop, without a connection's lock. The hub blocks that call until our client connections and
// the routes have caught up. The publisher's socket is not read meanwhile, and TCP slows the client down.
type throttle struct {
	pauses  atomic.Uint64
	holding atomic.Bool // holdRoutes is running

	mu     sync.Mutex
	paused []chan struct{} // oldest first; closing one resumes its publisher
}

func isStallTimeout(format string) bool {
	return strings.HasSuffix(format, " - Timed out of fast producer stall (%v)")
}

// PublisherPauses counts how often publishers were paused because of a backlog.
func (h *Hub) PublisherPauses() uint64 { return h.throttle.pauses.Load() }

// pausePublisher blocks while there is a backlog. Another goroutine checks that, because the check takes locks whose
// holders may be waiting for the logger.
func (h *Hub) pausePublisher() {
	t := &h.throttle
	resume := make(chan struct{})
	t.mu.Lock()
	t.paused = append(t.paused, resume)
	if len(t.paused) == 1 {
		go h.resumePublishers()
	}
	t.mu.Unlock()
	limit := time.NewTimer(maxPause)
	defer limit.Stop()
	select {
	case <-resume:
	case <-limit.C:
	}
}

// resumePublishers runs until no publisher is paused. They resume one by one, because each adds a message at once.
func (h *Hub) resumePublishers() {
	t := &h.throttle
	tick := time.NewTicker(throttlePoll)
	defer tick.Stop()
	for more := true; more; {
		if h.backlogged() {
			t.pauses.Add(1)
			for h.ctx.Err() == nil && h.backlogged() {
				<-tick.C
			}
		}
		t.mu.Lock()
		close(t.paused[0])
		t.paused = t.paused[1:]
		more = len(t.paused) > 0
		t.mu.Unlock()
		runtime.Gosched() // so that the next check sees this publisher's message
	}
}

// backlogged reports whether one of our client connections or a route stalls its publishers.
func (h *Hub) backlogged() bool {
	return h.backlogAbove(clientBacklog, h.opts.MaxPending/4*3) // where nats-server starts to stall for a route
}

// backlogAbove reports whether more bytes than these wait for one of our client connections, or for a route.
func (h *Hub) backlogAbove(client, route int64) bool {
	h.own.mu.Lock()
	defer h.own.mu.Unlock()
	for _, c := range h.own.clients {
		if h.srv.GetClient(c.id) != nil && c.backlog() > client {
			return true
		}
	}
	routes, err := h.srv.Routez(nil)
	if err != nil {
		return false
	}
	for _, r := range routes.Routes {
		if int64(r.Pending) > route {
			return true
		}
	}
	return false
}

func (s *connState) backlog() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return *s.pending
}

// stallIfBehind makes publishers stall if the connection has a backlog. nats-server would do so only near max_pending,
// from which the connection is exempt.
func (s *connState) stallIfBehind(limit int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if *s.pending > limit && *s.stall == nil {
		*s.stall = make(chan struct{})
	}
}

// stallAbove is the backlog at which publishers stall. With no_fast_producer_stall nats-server drops their messages
// instead, so that happens as late as memory allows.
func (h *Hub) stallAbove() int64 {
	if opts := h.live.Load(); opts.NoFastProducerStall {
		return max(opts.MaxPending, server.MAX_PENDING_SIZE)
	}
	return clientBacklog
}

// meteredConn is our end of a client connection. It checks the backlog as it reads, so an idle node pays nothing.
type meteredConn struct {
	net.Conn

	hub     *Hub
	account string
	read    int // since the last check
}

// Read implements net.Conn.
func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read += n
	if c.read >= checkBacklogEvery {
		c.read = 0
		if own, ok := c.hub.own.client(c.account); ok {
			own.stallIfBehind(c.hub.stallAbove())
			c.hub.holdRoutes(own)
		}
	}
	return n, err
}

// Close implements net.Conn.
func (c *meteredConn) Close() error {
	c.hub.setEntering(c.account, false)
	return c.Conn.Close()
}
