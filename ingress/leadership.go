package ingress

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Lead serves one leadership term of a group. It returns when ctx has ended and the term's goroutines have stopped. If
// the engine fails, for example on a read error, Lead replies to the waiting requests and tries to transfer the
// leadership. If no other node takes over, it serves the group again.
func (s *Server) Lead(ctx context.Context, group uint32, term plan.Term, store plan.Store) {
	s.engines.Lead(ctx, group, term, store)
}

// Serving reports whether this node leads the group and its hub has the subscriptions of the group's streams.
func (s *Server) Serving(group uint32) bool {
	return s.engines.Serving(group)
}

// Transfer runs transfer, which moves the leadership of a group to another node, so that no request falls between
// the two leaders. It first lets the operations in flight commit. If transfer succeeds, Transfer returns once the
// successor serves and the open pulls have been ended. If it fails, this node handles the requests that arrived meanwhile.
func (s *Server) Transfer(ctx context.Context, group uint32, transfer func(context.Context) error) error {
	return s.engines.Transfer(ctx, group, transfer)
}

// Settle stops accepting publishes, and returns when every earlier one has its reply or when ctx ends. Call it before a
// planned end of the terms, so that publishes in flight get their PubAck and not "outcome unknown". Publishers then find
// no responders and retry until another node leads. Acks, pulls and API requests are served until the terms end.
func (s *Server) Settle(ctx context.Context) {
	s.engines.Settle(ctx)
}

// Drain marks the node as shutting down. Terms that end from now on end their pulls with "Server Shutdown".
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
