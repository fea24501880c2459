package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// holdForCreation keeps a copy of a request about a stream that this node's directory shows as being created. The leader
// of group 0 may already see the stream as live, and then leaves the request to the stream's group, while that group's
// leader would leave it to group 0. If both see it in time the request gets two replies, as any spare may.
func (s *Server) holdForCreation(c *call) {
	row, version := s.dir.Row(c.acct.Name, c.req.Stream)
	own := row.Request != nil && row.Request.Reply == c.msg.Reply
	if version == 0 || row.Phase == record.StreamDeleting || own || c.req.Verb == jsapi.VerbDirectGet || s.meta.Leading() {
		return
	}
	if _, err := s.stored(row); err != nil {
		return // it goes live only after its group has stored it
	}
	s.hold(&call{acct: c.acct, msg: c.msg, req: c.req, at: c.at, group: row.Group, spare: true, creating: row.ID})
}

// awaitCreation reports whether the stream of such a copy is live now. Otherwise it holds the copy again, or drops it once
// it is certain that the leader of group 0 has replied.
func (s *Server) awaitCreation(c *call) bool {
	row, _ := s.dir.Row(c.acct.Name, c.req.Stream)
	switch {
	case row.ID != c.creating || row.Phase == record.StreamDeleting:
		return false
	case row.Phase == record.StreamLive:
		c.creating = 0
		return true
	}
	if leader, heard := s.meta.GroupLeader(0); leader == "" || heard.Sub(c.at) < sureAfter {
		s.hold(c)
	}
	return false
}
