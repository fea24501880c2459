package hub

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"go.uber.org/zap"
)

const (
	// uplinkPoll is the pause between two checks of the uplinks, and attachPoll the same while one is being set up.
	uplinkPoll, attachPoll = 100 * time.Millisecond, 5 * time.Millisecond
	// greetingTimeout bounds the wait for the INFO line of another server.
	greetingTimeout = time.Second
)

// Uplink is the state of an account's connection to the servers that it attaches to.
type Uplink struct {
	// Account is the hub's account.
	Account string
	// Up is true once the other server has processed this hub's subscriptions.
	Up bool
	// Since is when the present connection was dialed, or since when there is none.
	Since time.Time
	// Problem says why the uplink is down. It never holds credentials.
	Problem string
	// Losses counts the connections that were up and have ended.
	Losses uint64
}

// uplinks tracks the leafnode connections that the server dials.
type uplinks struct {
	accounts map[string]*uplinkAccount // the served accounts that have a remote; the map is never written
	enabled  atomic.Pointer[[]string]  // plan.uplinked as of the last reload
	changed  chan struct{}             // capacity one
	polling  sync.Mutex                // guards uplinkConn.meter; held while calling into the server

	// mu is taken by the server's log calls, which hold its locks. Never call into the server with it.
	mu    sync.Mutex
	conns map[uint64]*uplinkConn // from the dial to the close
}

type uplinkAccount struct {
	ready      atomic.Pointer[[]*uplinkState] // the registered connections
	maxPayload atomic.Int64                   // max_payload of the last server that announced one

	// Guarded by uplinks.mu.
	status Uplink
	upID   uint64
	errors map[string]uplinkError // by host, since the uplink was last up
}

type uplinkConn struct {
	id            uint64
	account, host string
	dialed        time.Time
	meter         *uplinkMeter // nil until the server has registered the connection
	greeted       atomic.Bool  // learnMaxPayload has ended

	// Guarded by uplinks.mu.
	failed    bool // an error was recorded, which says more than the reason for the close
	confirmed bool
	conflict  string // why the connection cannot be used
}

func (u *uplinks) init(p *plan) {
	u.accounts, u.conns, u.changed = map[string]*uplinkAccount{}, map[uint64]*uplinkConn{}, make(chan struct{}, 1)
	for _, a := range p.accounts {
		if p.file.hasUplink(a.Name) {
			state := &uplinkAccount{status: Uplink{Account: a.Name, Since: time.Now()}, errors: map[string]uplinkError{}}
			state.ready.Store(new([]*uplinkState))
			u.accounts[a.Name] = state
		}
	}
}

func (u *uplinks) snapshot() []*uplinkConn {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Values(u.conns))
}

// Uplinks returns the state of every enabled uplink of an account with JetStream, ordered by account.
func (h *Hub) Uplinks() []Uplink {
	u := &h.uplinks
	u.mu.Lock()
	defer u.mu.Unlock()
	var out []Uplink
	for _, name := range *u.enabled.Load() {
		a := u.accounts[name]
		status := a.status
		if !status.Up {
			var reasons []string
			for _, host := range slices.Sorted(maps.Keys(a.errors)) {
				reasons = append(reasons, host+": "+a.errors[host].text)
			}
			status.Problem = cmp.Or(strings.Join(reasons, "; "), "connecting")
		}
		out = append(out, status)
	}
	return out
}

// BehindUplink reports whether a reply subject belongs to a client of the servers that the account attaches to.
func (h *Hub) BehindUplink(account, subject string) bool {
	a := h.uplinks.accounts[account]
	return a != nil && (strings.HasPrefix(subject, "_GR_.") || // behind one of their gateways
		slices.ContainsFunc(*a.ready.Load(), func(s *uplinkState) bool { return s.subscribes(subject) }))
}

// uplinkLimit returns LeafAccess.UplinkMaxPayload for an account whose own limit is given.
func (h *Hub) uplinkLimit(account string, own int) func() int {
	a := h.uplinks.accounts[account]
	if a == nil {
		return nil
	}
	own = min(own, cmp.Or(h.plan.uplinkMaxPayload(), own))
	return func() int { return min(own, cmp.Or(int(a.maxPayload.Load()), own)) }
}

// watchUplinks checks the uplinks until the hub stops.
func (h *Hub) watchUplinks() {
	for {
		pause := uplinkPoll
		if h.pollUplinks() {
			pause = attachPoll
		}
		select {
		case <-h.ctx.Done():
			return
		case <-h.uplinks.changed:
		case <-time.After(pause):
		}
	}
}

// pollUplinks adopts new connections, pings them and closes those that stay silent. It reports whether one is being
// set up.
func (h *Hub) pollUplinks() (attaching bool) {
	u := &h.uplinks
	u.polling.Lock()
	defer u.polling.Unlock()
	ready := make(map[string][]*uplinkState)
	for _, c := range u.snapshot() {
		if c.meter == nil && !h.adopt(c) {
			continue
		}
		ready[c.account] = append(ready[c.account], c.meter.state)
		if silence, stale := c.meter.poll(time.Now()); stale {
			h.noteError(c, fmt.Sprintf("the server did not reply to a ping for %v", silence.Round(uplinkPoll)))
			c.meter.state.sever()
		}
		if c.meter.answered && c.greeted.Load() {
			h.confirm(c)
		} else {
			attaching = true
		}
	}
	for name, a := range u.accounts {
		a.ready.Store(new(ready[name]))
	}
	return attaching
}

// adopt starts to measure a connection. It returns false if the server has not registered it.
func (h *Hub) adopt(c *uplinkConn) bool {
	leaf := h.srv.GetLeafNode(c.id)
	if leaf == nil {
		return false
	}
	state, err := uplinkStateOf(leaf)
	if err != nil {
		h.noteError(c, err.Error())
		return false
	}
	state.acceptLarge()
	c.meter = newUplinkMeter(state, &h.plan.file.opts.LeafNode, time.Now())
	if conn := state.socket(); h.plan.attached && h.plan.dialsPlainly() && conn != nil {
		go h.learnMaxPayload(c, conn.RemoteAddr().String())
	} else {
		c.greeted.Store(true)
	}
	return true
}

// learnMaxPayload reads max_payload from the greeting of the other server, which nats-server does not keep. The limit
// of an account is not in it.
func (h *Hub) learnMaxPayload(c *uplinkConn, addr string) {
	defer c.greeted.Store(true)
	ctx, cancel := context.WithTimeout(h.ctx, greetingTimeout)
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return // the configured limit applies
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	line, _ := bufio.NewReaderSize(conn, maxInfoLine).ReadSlice('\n')
	var info server.Info
	if json.Unmarshal(bytes.TrimPrefix(line, []byte("INFO ")), &info) == nil && info.MaxPayload > 0 {
		h.uplinks.accounts[c.account].maxPayload.Store(int64(info.MaxPayload))
	}
}

// confirm marks a connection as usable.
func (h *Hub) confirm(c *uplinkConn) {
	u := &h.uplinks
	u.mu.Lock()
	defer u.mu.Unlock()
	a := u.accounts[c.account]
	if u.conns[c.id] == nil || c.conflict != "" {
		return
	}
	if c.confirmed && a.status.Up {
		return
	}
	c.confirmed, c.failed = true, false
	a.status.Up, a.status.Since, a.upID = true, c.dialed, c.id
	clear(a.errors)
	h.log.Info("uplink is up", zap.String("account", c.account), zap.String("server", c.host))
}

// acceptLargeAgain repeats acceptLarge after a reload, which restores the limits of connections.
func (u *uplinks) acceptLargeAgain() {
	for _, a := range u.accounts {
		for _, s := range *a.ready.Load() {
			s.acceptLarge()
		}
	}
}

// UplinkBacklog measures the uplinks. Window is 0 if they do not limit it.
func (h *Hub) UplinkBacklog() Backlog {
	u := &h.uplinks
	var b Backlog
	behind := make(map[uint64]bool)
	u.polling.Lock()
	for _, c := range u.snapshot() {
		if c.meter == nil {
			continue
		}
		window, slow := c.meter.measure(time.Now())
		if window > 0 {
			b.Window = min(cmp.Or(b.Window, window), window)
		}
		if slow {
			behind[c.id] = true
		}
	}
	u.polling.Unlock()
	if len(behind) == 0 {
		return b
	}
	leafs, err := h.srv.Leafz(&server.LeafzOptions{Subscriptions: true})
	if err != nil {
		return b
	}
	b.Slow = make(map[string][]string)
	for _, l := range leafs.Leafs {
		if behind[l.ID] {
			b.Slow[l.Account] = append(b.Slow[l.Account], l.Subs...)
		}
	}
	return b
}

// acceptLarge keeps a message above the hub's max_payload from closing the uplink, so that its sender gets an error.
func (s *uplinkState) acceptLarge() { atomic.StoreInt32(s.maxPayload, MaxUplinkPayload) }

// subscribes reports whether the other side has a subscription that looks like the inbox of a reply subject. A
// subscription to everything is a monitor's, and does not count.
func (s *uplinkState) subscribes(subject string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	has := func(key string) bool { return s.subs.MapIndex(reflect.ValueOf(key)).IsValid() }
	dot := strings.LastIndexByte(subject, '.')
	if has(subject) || (dot > 0 && has(subject[:dot]+".*")) {
		return true
	}
	for ; dot > 0; dot = strings.LastIndexByte(subject[:dot], '.') {
		if has(subject[:dot] + ".>") {
			return true
		}
	}
	return false
}

// socket returns the connection below TLS, or nil after the close.
func (s *uplinkState) socket() net.Conn {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if secure, ok := (*s.conn).(*tls.Conn); ok {
		return secure.NetConn()
	}
	return *s.conn
}

// sever closes the socket. nats-server's own close would wait for a blocked write before it dials again.
func (s *uplinkState) sever() {
	if conn := s.socket(); conn != nil {
		_ = conn.Close() // it may be closed already
	}
}
