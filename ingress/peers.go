package ingress

// The methods in this file serve calls from other nodes. Config has the functions that make those calls.

// Claim is called on a new leader by its predecessor, whose term was term. With pulls set, the predecessor promises
// to account for all open pulls. Claim reports whether this node serves the group in a later term.
func (s *Server) Claim(group uint32, term uint64, pulls bool) bool {
	return s.engines.Claim(group, term, pulls)
}

// Handover takes a page that a leader sent through its Successors.
func (s *Server) Handover(group uint32, payload []byte) error {
	return s.engines.Handover(group, payload)
}

// WakeWorkers is called on a new leader with a page of the workers whose pulls its predecessor held.
func (s *Server) WakeWorkers(group uint32, page []byte) error {
	return s.engines.WakeWorkers(group, page)
}

// Workers returns the next page of this node's workers in a group, or nil after the last. A new round starts
// again with the first page. If a worker may be missing, an error follows the last page, so that the leader asks again.
func (s *Server) Workers(group uint32, round uint64) ([]byte, error) {
	return s.watcher.Workers(group, round)
}

// CountReceived reports to a group's leader how many messages the ended subscriptions of this node's workers received.
func (s *Server) CountReceived(group uint32, page []byte) ([]byte, error) {
	return s.watcher.CountReceived(group, page)
}
