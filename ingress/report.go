package ingress

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/engine"
)

// Replicas returns the reports of this node's own replicas.
func (s *Server) Replicas() *engine.Replicas { return s.replicas }

// Report returns the state of the selected streams of a group that this node leads, or an error that wraps
// record.ErrNotLeader. It uses the engine in short steps and loads no stream.
func (s *Server) Report(ctx context.Context, group uint32, q engine.ReportQuery) (*engine.GroupReport, error) {
	return s.engines.Report(ctx, group, q)
}

// StreamNames returns the selected streams of a group, in order, from this node's copy of the directory. It needs no
// leader and ignores q.Limit. Group 0 selects the streams of all groups.
func (s *Server) StreamNames(group uint32, q engine.ReportQuery) []engine.StreamName {
	return s.engines.StreamNames(group, q)
}
