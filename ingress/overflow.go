package ingress

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxHeldBytes bounds the requests that a node holds, beside Config.HoldMax.
	maxHeldBytes = 32 << 20
	// maxOverflowBytes bounds what is remembered of the requests that could not be held.
	maxOverflowBytes = 16 << 20
	// overflowWait is how long such a request waits for its error. A leader that this node does not know of may have
	// received it, and that leader's reply must arrive first.
	overflowWait = 4 * sureAfter
)

// overflowed is a request that could not be held, without its body.
type overflowed struct {
	*call

	leader string // of its group when it overflowed; empty if there was none
}

// overflow makes sure that a request which cannot be held gets a reply.
func (s *Server) overflow(c *call) {
	if c.msg.Reply == "" {
		return
	}
	o := overflowed{call: &call{
		acct: c.acct, req: c.req, msg: &ports.Msg{Subject: c.msg.Subject, Reply: c.msg.Reply},
		at: c.at, group: c.group, mine: c.mine,
	}}
	if leader, _ := s.meta.GroupLeader(c.group); leader != s.cfg.Node {
		o.leader = leader
	}
	h := &s.held
	h.mu.Lock()
	fits := h.overflowBytes < maxOverflowBytes
	if fits {
		h.overflow = append(h.overflow, o)
		h.overflowBytes += ports.Size(o.msg)
	}
	h.mu.Unlock()
	if !fits && o.leader == "" { // otherwise an immediate error would overtake the leader's reply
		s.rejectOverflowed([]*call{o.call})
	}
}

// sweepOverflow forgets the overflowed requests that their leader received, and rejects those that have waited enough.
func (s *Server) sweepOverflow() {
	h := &s.held
	h.mu.Lock()
	waiting := h.overflow
	h.overflow = nil
	h.mu.Unlock()
	var due []*call
	freed := 0
	waiting = slices.DeleteFunc(waiting, func(o overflowed) bool {
		leader, heard := s.meta.GroupLeader(o.group)
		switch {
		case leader != "" && leader == o.leader && heard.Sub(o.at) >= sureAfter:
		case time.Since(o.at) >= overflowWait:
			due = append(due, o.call)
		default:
			return false
		}
		freed += ports.Size(o.msg)
		return true
	})
	h.mu.Lock()
	h.overflow = append(waiting, h.overflow...)
	h.overflowBytes -= freed
	h.mu.Unlock()
	s.rejectOverflowed(due)
}

func (s *Server) rejectOverflowed(calls []*call) {
	if len(calls) > 0 {
		s.rejectLeaderless(calls, fmt.Sprintf("more than %d requests or %d MiB are waiting for a leader",
			s.cfg.HoldMax, maxHeldBytes>>20))
	}
}

// rejectLeaderless gives up on requests that no leader was seen to take. Every node has them, so only one replies;
// but a direct get may be held by the node of its client alone.
func (s *Server) rejectLeaderless(calls []*call, reason string) {
	if len(calls) == 0 {
		return
	}
	for _, c := range calls {
		c.acct.CountRejected()
	}
	if s.cfg.RepliesWithoutLeader == nil {
		return
	}
	replies := s.cfg.RepliesWithoutLeader()
	e := jsapi.WithText(jsapi.CodeClusterNotAvail,
		reason+"; the request may or may not have been executed, check the result and retry")
	for _, c := range calls {
		if replies || c.mine || c.req.Verb == jsapi.VerbDirectGet && s.routesGetsOf(c.acct) {
			s.apiCall(c).Error(e)
		}
	}
}
