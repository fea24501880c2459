package hub

import (
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// rememberClient is how long the result of a search for a client is kept. A search visits every subscription.
const rememberClient = 10 * time.Second

// A leader does not see the bytes that are still on their way to it. So that they stay few, a client that was paused
// recently also waits, after each uploadStep bytes, while more than uploadBacklog bytes are queued in its own hub. That
// wait is short, because the backlog may be on a route that the upload does not use.
const (
	uploadStep, uploadBacklog = 1 << 20, 1 << 20
	maxUploadWait             = 100 * time.Millisecond
)

// ClientPause asks a hub to stop reading from one client. The client still receives messages.
type ClientPause struct {
	// Account and Inbox identify the client: it subscribes to Inbox followed by ".*".
	Account, Inbox string
	// From and Issued order the requests. One that is older than the last from the same node is ignored.
	From   string
	Issued int64
	// For is the length of the pause, at most 2 s. Zero resumes the client.
	For time.Duration
}

type pauseKey struct{ account, inbox, from string }

type pauseTarget struct {
	conn   *pausableConn // nil if the client is not on this hub's client port
	issued int64
}

type clientPauses struct {
	mu      sync.Mutex
	targets map[pauseKey]*pauseTarget
}

// PauseClient pauses or resumes a client. It does nothing if the client is connected elsewhere, or through a WebSocket,
// a leafnode or the PROXY protocol.
func (h *Hub) PauseClient(p ClientPause) {
	s, key := &h.pauses, pauseKey{p.Account, p.Inbox, p.From}
	s.mu.Lock()
	defer s.mu.Unlock()
	target := s.targets[key]
	if target == nil {
		target = &pauseTarget{conn: h.subscriberOf(p.Account, p.Inbox)}
		s.targets[key] = target
		time.AfterFunc(rememberClient, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.targets, key)
		})
	}
	if target.conn == nil || p.Issued < target.issued {
		return
	}
	target.issued = p.Issued
	target.conn.pause(min(p.For, maxPause))
	if p.For > 0 {
		target.conn.uploading.Store(new(time.Now().Add(rememberClient)))
		h.throttle.pauses.Add(1)
	}
}

// awaitRoom is called from an uploader's read loop, which holds no lock of the server then.
func (h *Hub) awaitRoom() {
	tick := time.NewTicker(throttlePoll)
	defer tick.Stop()
	for began := time.Now(); time.Since(began) < maxUploadWait && h.backlogAbove(uploadBacklog, uploadBacklog); {
		<-tick.C
	}
}

// subscriberOf returns the connection that owns an inbox, or nil. A wider wildcard belongs to a monitor.
func (h *Hub) subscriberOf(account, inbox string) *pausableConn {
	subs, err := h.srv.Subsz(&server.SubszOptions{Subscriptions: true, Account: account, Test: inbox + ".reply"})
	if err != nil {
		return nil // the inbox is no valid subject
	}
	for _, sub := range subs.Subs {
		if sub.Subject != inbox+".*" || h.own.isClient(sub.Cid) {
			continue
		}
		if conns, err := h.srv.Connz(&server.ConnzOptions{CID: sub.Cid}); err == nil && len(conns.Conns) == 1 {
			return h.listener.find(net.JoinHostPort(conns.Conns[0].IP, strconv.Itoa(conns.Conns[0].Port)))
		}
	}
	return nil
}
