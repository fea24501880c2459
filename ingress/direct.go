package ingress

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/direct"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// directGet serves a direct get of a live stream of this group.
func (e *engine) directGet(c *call) {
	st := e.live(c)
	switch {
	case st != nil && e.await(st, &event{kind: evAPI, call: c}):
	case st != nil && st.shown.Config.AllowDirect:
		r := direct.Request{Client: (*directClient)(c), Header: c.msg.Header, Body: c.msg.Data, LastFor: c.req.Rest}
		if !e.gets.Serve(&st.Stream, &r) {
			e.srv.dropped.Add(1)
			e.srv.apiCall(c).Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		}
	case e.Term.Check() != nil || e.Planner.Err() != nil:
		e.srv.hold(c)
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
type directClient call

// Send implements direct.Client.
func (c *directClient) Send(header, body []byte) error {
	err := c.acct.link.Send(&Outgoing{Subject: c.msg.Reply, Header: header, Body: body, Fenced: true})
	c.acct.delivered.Store(true)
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
func (c *directClient) Hold() { c.acct.srv.hold((*call)(c)) }

// getHolder is the holder of the direct gets of live streams. They follow the same rules, but come by the hundred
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
	h.bytes += c.msg.size()
	return true
}

// take removes and returns the gets of a group that pick selects. pick is also told how many came after each.
func (h *getHolder) take(group uint32, pick func(c *call, later int) bool) (picked []*call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	calls := h.groups[group]
	later := len(calls)
	calls = slices.DeleteFunc(calls, func(c *call) bool {
		later--
		if !pick(c, later) {
			return false
		}
		picked = append(picked, c)
		h.bytes -= c.msg.size()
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

// retryGets serves the held gets of the groups that this node leads, and forgets those that another leader received.
func (s *Server) retryGets() {
	wait := max(keepFor, s.cfg.HoldFor)
	oldest := time.Now().Add(-wait)
	for _, group := range s.gets.heldGroups() {
		leader, heard := s.meta.GroupLeader(group)
		elsewhere, received := leader != "" && leader != s.cfg.Node, heard.Add(-sureAfter)
		e := s.engine(group)
		serving := e != nil && e.Term.Check() == nil
		var expired []*call
		for _, c := range s.gets.take(group, func(c *call, later int) bool {
			return serving && later < replayGets || elsewhere && (c.mine || !c.at.After(received)) || c.at.Before(oldest)
		}) {
			switch {
			case serving:
				s.dispatch(c)
			case elsewhere && c.mine:
				s.leave(c)
			case !elsewhere || c.at.After(received):
				expired = append(expired, c)
			}
		}
		s.rejectLeaderless(expired, "no leader was reachable for "+wait.String())
	}
}
