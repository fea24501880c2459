package ingress

// LeadersSubscribe reports whether this node's hub knows a leader's subscriptions for the first stream of each account.
// A new route announces the accounts one by one, on several connections.
func (s *Server) LeadersSubscribe() bool {
	return s.watcher.LeadersSubscribe()
}

// Workers returns the next page of this node's workers in a group, or nil after the last. A new round starts
// again with the first page.
func (s *Server) Workers(group uint32, round uint64) ([]byte, error) {
	return s.watcher.Workers(group, round)
}

// CountReceived tells a group's leader how many messages the ended subscriptions of this node's workers received.
func (s *Server) CountReceived(group uint32, page []byte) ([]byte, error) {
	return s.watcher.CountReceived(group, page)
}
