package ingress

import (
	"context"
	"time"
)

// Lead serves one leadership term of a group; it returns when ctx has ended and
// everything that it began has ended too. If it can not go on, because the state was
// not read, say, what waits is answered and the group given away; if nobody takes it,
// it is served anew.
func (s *Server) Lead(ctx context.Context, group uint32, term Term, store Store) {
	s.engines.Lead(ctx, group, term, store)
}

// Serving reports whether this node leads the group and its hub has the subscriptions of the group's streams.
func (s *Server) Serving(group uint32) bool {
	return s.engines.Serving(group)
}

// Transfer runs transfer, which moves the leadership of a group to another node, so that no request falls between
// the two leaders. It first lets the operations in flight commit. If transfer succeeds, Transfer returns once the
// successor serves and the open pulls have been ended. If it fails, this node resumes with what arrived meanwhile.
func (s *Server) Transfer(ctx context.Context, group uint32, transfer func(context.Context) error) error {
	return s.engines.Transfer(ctx, group, transfer)
}

// Settle takes no more publishes in and returns when every one that came before has
// its answer, or when ctx ends. It comes before a planned end of the terms: what is
// on its way then gets its PubAck, not "outcome unknown". Publishers find no
// responders until another node leads, and try again. Acks, pulls and requests are
// served until the terms end.
func (s *Server) Settle(ctx context.Context) {
	s.engines.Settle(ctx)
}

// Drain says that the node is shutting down: what ends from now on ends with
// "Server Shutdown".
func (s *Server) Drain() {
	s.engines.Drain()
}

// Reattached is called when an account has a new uplink, which was dialed at the given time. Pulls, deliveries and acks
// were lost with the old one, but workers on other servers noticed nothing, so each group that this node leads wakes them.
func (s *Server) Reattached(account string, dialed time.Time) {
	s.engines.Reattached(account, dialed)
}

// LeadersSubscribe reports whether this node's hub knows a leader's subscriptions for the first stream of each account.
// A new route announces the accounts one by one, on several connections.
func (s *Server) LeadersSubscribe() bool {
	return s.watcher.LeadersSubscribe()
}
