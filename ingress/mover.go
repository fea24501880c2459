package ingress

import "github.com/holdfast-mq/holdfast/ingress/engine/move"

// Mover returns the mover of a group that this node leads, or an error that wraps record.ErrNotLeader.
func (s *Server) Mover(group uint32) (*move.Mover, error) { return s.engines.Mover(group) }
