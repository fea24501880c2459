package ingress

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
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

// JobCounts are the jobs of one consumer of a job queue.
type JobCounts struct {
	jsapi.JobCounts
	Account, Stream, Consumer string
}

// jobCountsWait bounds the wait of Server.JobCounts for each engine.
const jobCountsWait = time.Second

// JobCounts returns the counts of the job queues that this node leads. It leaves out a group that is too busy to reply.
func (s *Server) JobCounts() (all []JobCounts) {
	for _, group := range s.cfg.Layout().Groups {
		ctx, cancel := context.WithTimeout(s.scope.Ctx, jobCountsWait)
		report, err := s.Report(ctx, group, engine.ReportQuery{})
		cancel()
		if err != nil {
			continue
		}
		for _, st := range report.Streams {
			for i := range st.Consumers {
				if c := &st.Consumers[i]; c.Holdfast != nil {
					all = append(all, JobCounts{*c.Holdfast, st.Account, st.Name, c.Name})
				}
			}
		}
	}
	return all
}
