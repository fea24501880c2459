package ingress

import "github.com/holdfast-mq/holdfast/ingress/publish"

// Firings returns how many firings of schedules stored a message under this node's leadership, and how many were
// skipped: as duplicates of a unique job, or because the stream rejected the message.
func (s *Server) Firings() (stored, duplicate, rejected uint64) {
	f := &s.counts.firings
	return f[publish.FiringStored].Load(), f[publish.FiringDuplicate].Load(), f[publish.FiringRejected].Load()
}
