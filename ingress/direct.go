package ingress

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/direct"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
)

// directGet serves a direct get of a live stream of this group.
func (e *engine) directGet(c *request.Call) {
	if e.seenGets.isCopy(c) {
		return
	}
	st := e.live(c)
	switch {
	case st != nil && e.await(st, &event{kind: evAPI, call: c}):
	case st != nil && st.shown.Config.AllowDirect:
		r := direct.Request{Client: e.srv.held.DirectClient(c), Header: c.Msg.Header, Body: c.Msg.Data, LastFor: c.Req.Rest}
		if !e.gets.Serve(&st.Stream, &r) {
			c.RejectOverloaded()
		}
	case e.Term.Check() != nil || e.Planner.Err() != nil:
		e.srv.held.Hold(c)
	case st == nil && !c.Confirmed && e.srv.routesGets() && e.srv.cfg.ReadIndex != nil:
		e.srv.metaAPI.Submit(c)
	default:
		c.Account.NoResponders(c.Msg.Subject, c.Msg.Reply) // JetStream has no subscription for it
	}
}

// retryGets serves or relays the held gets, and forgets those that another leader received.
func (s *Server) retryGets() {
	if s.routesGets() {
		s.attractGets()
		s.retryGroupGets(relayGroup) // also without gets, to follow the leader
		return
	}
	for _, group := range s.held.GroupsWithGets() {
		s.retryGroupGets(group)
	}
}

func (s *Server) retryGroupGets(group uint32) {
	if e := s.engine(group); e != nil && e.Term.Check() == nil {
		for _, c := range s.held.TakeGets(group, func(*request.Call) bool { return true }) {
			s.dispatch(c)
		}
	}
	leader, heard := s.meta.GroupLeader(group)
	elsewhere, received := leader != "" && leader != s.cfg.Node, heard.Add(-request.SureAfter)
	var since time.Time // earlier gets did not reach this leader
	if s.routesGets() {
		since, elsewhere = s.relayHeld(leader)
	}
	reached := func(c *request.Call) bool {
		return elsewhere && !c.At.Before(since) && (c.Mine || !c.At.After(received))
	}
	s.held.SweepGets(group, reached)
}
