package ingress

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// retryHeld dispatches the held requests again until the server closes.
func (s *Server) retryHeld() {
	t := time.NewTicker(request.RetryEvery)
	defer t.Stop()
	for {
		select {
		case <-s.scope.Ctx.Done():
			return
		case <-t.C:
		}
		s.engines.FollowLayout()
		s.followMoves()
		s.held.Retry(s.retryCall)
		s.retryGets()
		s.held.SweepOverflow()
	}
}

// retryCall serves a held call if this node now leads the group that was responsible when the call arrived. If the stream
// has since appeared in another group, that group's leader must not serve it: it cannot know whether the first one has.
func (s *Server) retryCall(c *request.Call) {
	if c.Creating != 0 && !s.awaitCreation(c) {
		return
	}
	if c.ReadOnly() && s.moves.left(c) { // the source may have seen the move first, and left the call to this node
		c.Group = s.moves.recent[c.StreamKey()].to
	}
	switch leads := s.leadsGroup(c.Group); {
	case !leads:
		s.held.LeaveToLeader(c)
	case !request.Repeatable(c.Req.Verb):
		s.rejectHeld(c)
	case (c.Req.Verb == jsapi.VerbStreamCreate || c.Req.Verb == jsapi.VerbJobDeclare) && c.Group == 0:
		c.Mine = true
		s.metaAPI.Submit(c) // it also handles a stream that has become live since
	default:
		s.dispatch(c)
	}
}

// rejectHeld rejects a held request that an earlier leader may have executed. It waits for a valid lease, so that a
// deposed leader's error does not overtake its successor's result.
func (s *Server) rejectHeld(c *request.Call) {
	if e := s.engines.Engine(c.Group); e != nil && e.Term.Check() != nil {
		s.held.Hold(c)
		return
	}
	c.API().Error(jsapi.WithText(jsapi.CodeClusterNotAvail,
		"the leader changed and the request may or may not have been executed; check the result and retry"))
}

func (s *Server) leadsGroup(group uint32) bool {
	if group == 0 {
		return s.meta.Leading()
	}
	return s.engines.Engine(group) != nil
}

// holdForCreation keeps a copy of a request about a stream that this node's directory shows as being created. The leader
// of group 0 may already see the stream as live, and then leaves the request to the stream's group, while that group's
// leader would leave it to group 0. If both see it in time, the request gets two replies, as with any held copy.
func (s *Server) holdForCreation(c *request.Call) {
	row, version := s.dir.Row(c.Account.Name, c.Req.Stream)
	own := row.Request != nil && row.Request.Reply == c.Msg.Reply
	if version == 0 || row.Phase == record.StreamDeleting || own || c.Req.Verb == jsapi.VerbDirectGet || s.meta.Leading() {
		return
	}
	if !s.metaAPI.IsStored(&row) {
		return // it goes live only after its group has stored it, and only a node with a replica can lead
	}
	if request.IsStepDown(c.Req.Verb) && !s.leadsGroup(row.Group) {
		return // this node may become the successor, whose error would overtake the old leader's reply
	}
	s.held.Hold(&request.Call{
		Account: c.Account, Msg: c.Msg, Req: c.Req, At: c.At, Group: row.Group, Spare: true, Creating: row.ID,
	})
}

// awaitCreation reports whether the stream of such a copy is live now. Otherwise it holds the copy again, or drops it once
// it is certain that the leader of group 0 has replied.
func (s *Server) awaitCreation(c *request.Call) bool {
	row, _ := s.dir.Row(c.Account.Name, c.Req.Stream)
	switch {
	case row.ID != c.Creating || row.Phase == record.StreamDeleting:
		return false
	case row.Phase == record.StreamLive:
		c.Creating = 0
		return true
	}
	if leader, heard := s.meta.GroupLeader(0); leader == "" || heard.Sub(c.At) < request.SureAfter {
		s.held.Hold(c)
	}
	return false
}
