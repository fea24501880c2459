package ingress

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/direct"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// directGet serves a direct get of a live stream of this group.
func (e *engine) directGet(c *call) {
	if e.seenGets.isCopy(c) {
		return
	}
	st := e.live(c)
	switch {
	case st != nil && e.await(st, &event{kind: evAPI, call: c}):
	case st != nil && st.shown.Config.AllowDirect:
		r := direct.Request{Client: &directClient{c, e.srv}, Header: c.msg.Header, Body: c.msg.Data, LastFor: c.req.Rest}
		if !e.gets.Serve(&st.Stream, &r) {
			c.acct.CountRejected()
			e.srv.apiCall(c).Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		}
	case e.Term.Check() != nil || e.Planner.Err() != nil:
		e.srv.hold(c)
	case st == nil && !c.confirmed && e.srv.routesGets() && e.srv.cfg.ReadIndex != nil:
		e.srv.metaTask(c)
	default:
		c.acct.NoResponders(c.msg.Subject, c.msg.Reply) // JetStream has no subscription for it
	}
}

// directError replies to a direct get with the status that stands for an API error.
func (c *call) directError(body []byte) {
	var r jsapi.Response
	_ = json.Unmarshal(body, &r) // it is this package's own encoding
	switch e := r.Error; e.ErrCode {
	case jsapi.CodeStreamNotFound, jsapi.CodeNotEnabledForAccount:
		c.acct.NoResponders(c.msg.Subject, c.msg.Reply)
	case jsapi.CodeStreamTooManyRequests:
		c.acct.Send(c.msg.Reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), nil)
	default:
		c.acct.Send(c.msg.Reply, jsapi.AppendStatus(nil, jsapi.StatusError(e.Description)), nil)
	}
}

// directClient is a call as direct.Client.
type directClient struct {
	*call
	srv *Server
}

// Send implements direct.Client.
func (c *directClient) Send(header, body []byte) error {
	err := c.acct.Link.Send(&ports.Outgoing{Subject: c.msg.Reply, Header: header, Body: body, Fenced: true})
	c.acct.NoteDelivery()
	return err
}

// Receiver implements direct.Client. For a request that came through a service import, the server names the requester
// in a header.
func (c *directClient) Receiver() (account, inbox string) {
	if c.origin == nil && strings.HasPrefix(c.msg.Reply, "_R_.") {
		c.origin = new(requester)
		info, _ := jsapi.HeaderGet(c.msg.Header, jsapi.HdrRequestInfo)
		_ = json.Unmarshal(info, c.origin) // without it, the replies are paced by the window alone
	}
	if c.origin != nil && c.origin.Reply != "" {
		return c.origin.Account, c.origin.Reply
	}
	return c.acct.Name, c.msg.Reply
}

// requester is the part of Nats-Request-Info that says where replies go.
type requester struct {
	Account string `json:"acc"`
	Reply   string `json:"reply"`
}

// NoResponders implements direct.Client.
func (c *directClient) NoResponders() { c.acct.NoResponders(c.msg.Subject, c.msg.Reply) }

// Hold implements direct.Client.
func (c *directClient) Hold() { c.srv.hold(c.call) }

// getHolder is the holder of the direct gets of event groups. They follow the same rules, but come by the hundred
// thousand, so they have their own budget and cost one append and one comparison per sweep.
type getHolder struct {
	mu     sync.Mutex
	groups map[uint32][]*call // by arrival
	bytes  int
}

// replayGets is how many held gets of a group a new leader takes per sweep. Most were answered by its predecessor, so
// the newest go first.
const replayGets = 2048

// add returns false if there is no room.
func (h *getHolder) add(c *call) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.bytes >= maxHeldBytes {
		return false
	}
	if h.groups == nil {
		h.groups = make(map[uint32][]*call)
	}
	h.groups[c.group] = append(h.groups[c.group], c)
	h.bytes += ports.Size(c.msg)
	return true
}

// takeNewest is take for at most replayGets gets.
func (h *getHolder) takeNewest(group uint32, pick func(*call) bool) []*call {
	h.mu.Lock()
	defer h.mu.Unlock()
	older := -replayGets
	for _, c := range h.groups[group] {
		if pick(c) {
			older++
		}
	}
	return h.takeLocked(group, func(c *call) bool {
		if !pick(c) {
			return false
		}
		older--
		return older < 0
	})
}

// take removes and returns the gets of a group that pick selects.
func (h *getHolder) take(group uint32, pick func(*call) bool) []*call {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.takeLocked(group, pick)
}

func (h *getHolder) takeLocked(group uint32, pick func(*call) bool) (picked []*call) {
	calls := slices.DeleteFunc(h.groups[group], func(c *call) bool {
		if !pick(c) {
			return false
		}
		picked = append(picked, c)
		h.bytes -= ports.Size(c.msg)
		return true
	})
	if len(calls) == 0 {
		delete(h.groups, group)
	} else {
		h.groups[group] = calls
	}
	return picked
}

func (h *getHolder) heldGroups() (groups []uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for group := range h.groups {
		groups = append(groups, group)
	}
	return groups
}

// retryGets serves or relays the held gets, and forgets those that another leader received.
func (s *Server) retryGets() {
	if s.routesGets() {
		s.attractGets()
		s.retryGroupGets(relayGroup) // also without gets, to follow the leader
		return
	}
	for _, group := range s.gets.heldGroups() {
		s.retryGroupGets(group)
	}
}

func (s *Server) retryGroupGets(group uint32) {
	if e := s.engine(group); e != nil && e.Term.Check() == nil {
		for _, c := range s.gets.takeNewest(group, func(*call) bool { return true }) {
			s.dispatch(c)
		}
	}
	leader, heard := s.meta.GroupLeader(group)
	elsewhere, received := leader != "" && leader != s.cfg.Node, heard.Add(-sureAfter)
	var since time.Time // earlier gets did not reach this leader
	if s.routesGets() {
		since, elsewhere = s.relayHeld(leader)
	}
	reached := func(c *call) bool { return elsewhere && !c.at.Before(since) && (c.mine || !c.at.After(received)) }
	wait := max(keepFor, s.cfg.HoldFor)
	oldest := time.Now().Add(-wait)
	var expired []*call
	for _, c := range s.gets.take(group, func(c *call) bool { return reached(c) || c.at.Before(oldest) }) {
		switch {
		case !reached(c):
			expired = append(expired, c)
		case c.mine:
			s.leave(c)
		}
	}
	s.rejectLeaderless(expired, "no leader was reachable for "+wait.String())
}
