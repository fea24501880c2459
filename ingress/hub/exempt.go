package hub

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// never is a write deadline that does not expire.
const never = 100 * 365 * 24 * time.Hour

// ownConns are Holdfast's connections, by account. An entry stays until the next connection replaces it.
type ownConns struct {
	mu      sync.Mutex
	clients map[string]ownConn
	links   map[string]ownConn
}

type ownConn struct {
	*connState

	id uint64
}

func (o *ownConns) client(account string) (ownConn, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c, ok := o.clients[account]
	return c, ok
}

// isClient reports whether a connection ID is that of one of our client connections.
func (o *ownConns) isClient(id uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, c := range o.clients {
		if c.id == id {
			return true
		}
	}
	return false
}

var errNotConnected = errors.New("hub: the connection is closed")

// exemptClient lifts the per-connection limits of the account's client connection, after its handshake.
func (h *Hub) exemptClient(account string, id uint64) error {
	h.setEntering(account, false)
	c := h.srv.GetClient(id)
	if c == nil {
		return errNotConnected
	}
	state, err := stateOf(c)
	if err != nil {
		return err
	}
	state.mu.Lock()
	*state.maxPending = math.MaxInt64 // throttle bounds the backlog instead
	*state.maxLine = int32(min(h.MaxControlLine(), math.MaxInt32))
	state.mu.Unlock()
	h.own.add(&h.own.clients, account, ownConn{state, id})
	return nil
}

// exemptLink does the same for the account's link.
func (h *Hub) exemptLink(account string, id uint64) error {
	c := h.srv.GetLeafNode(id)
	if c == nil {
		return errNotConnected
	}
	state, err := stateOf(c)
	if err != nil {
		return err
	}
	h.own.add(&h.own.links, account, ownConn{state, id})
	return nil
}

func (o *ownConns) add(to *map[string]ownConn, account string, c ownConn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if *to == nil {
		*to = make(map[string]ownConn)
	}
	(*to)[account] = c
	c.liftLimits()
	for !c.stopPings() {
		runtime.Gosched()
	}
}

// liftAgain repeats liftLimits after a reload, which authenticates every connection and so restores its limits.
func (o *ownConns) liftAgain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, conns := range []map[string]ownConn{o.clients, o.links} {
		for _, c := range conns {
			c.liftLimits()
		}
	}
}

func (s *connState) liftLimits() {
	s.mu.Lock()
	defer s.mu.Unlock()
	atomic.StoreInt32(s.maxPayload, noLimit)
	atomic.StoreInt32(s.maxSubs, noLimit)
	*s.writeDeadline = never
}

// stopPings ends the server's check for a stale peer, which is this process. It returns false if the timer has just
// fired; its function then sets a new one.
func (s *connState) stopPings() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := *s.pingTimer; t != nil && !t.Stop() {
		return false
	}
	*s.pingTimer = nil
	return true
}

// minSubjectLimit leaves room for the subjects that Holdfast derives from the longest stream name.
const minSubjectLimit = 1024

// CheckSubscription returns an error that names the limit if the client connections cannot subscribe to subject.
// No client could publish to a subject longer than max_control_line, and a much longer one would close the routes.
func (h *Hub) CheckSubscription(subject string) error {
	if limit := max(int(h.opts.MaxControlLine), minSubjectLimit); len(subject) > limit {
		return fmt.Errorf("subject %.40q... has %d bytes, more than the server's max_control_line of %d",
			subject, len(subject), h.opts.MaxControlLine)
	}
	if limit, tokens := int(h.opts.MaxSubTokens), strings.Count(subject, ".")+1; limit > 0 && tokens > limit {
		return fmt.Errorf("subject %.80q has %d tokens, more than the server's max_sub_tokens of %d",
			subject, tokens, limit)
	}
	return nil
}

// pullTokens is the length of Holdfast's longest subscription, $JS.API.CONSUMER.MSG.NEXT.STREAM.*.
const pullTokens = 7

// checkSubTokens rejects a max_sub_tokens that pull requests do not fit. nats-server reads this limit from its options
// for every subscription, so no connection can be exempt.
func (f *file) checkSubTokens() error {
	need := pullTokens
	if f.js.Domain != "" {
		need++
	}
	if limit := int(f.opts.MaxSubTokens); limit > 0 && limit < need {
		return fmt.Errorf(`%w: %s: "max_sub_tokens" is %d, but the subjects of pull requests have %d tokens; `+
			"set it to at least %d or remove it", ErrConfig, f.path, limit, need, need)
	}
	return nil
}

// keepExempt prepares the options of a reload, and returns a function to call after it. The caller holds h.mu.
func (h *Hub) keepExempt(opts *server.Options) func() {
	limits := h.prepareRoom(opts)
	return func() {
		if h.live.Load() == opts {
			h.useRoom(limits)
		}
		h.own.liftAgain()
		h.uplinks.acceptLargeAgain()
	}
}
