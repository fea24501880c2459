package ingress

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
)

// The types of Server.Report.
type (
	// StreamName identifies a stream in a cluster.
	StreamName = engine.StreamName
	// ReportQuery selects streams. Its zero value selects all.
	ReportQuery = engine.ReportQuery
	// GroupReport is the state of a group's streams on its leader.
	GroupReport = engine.GroupReport
	// StreamReport is the state of a stream and its consumers. What it points to is shared and must not be changed.
	StreamReport = engine.StreamReport
	// ConsumerReport is a consumer's info without its cluster, priority groups and time stamp.
	ConsumerReport = engine.ConsumerReport
)

// Usage is the bytes that the streams of all accounts use on a node, and the bytes that their max_bytes reserve.
type Usage = quota.Usage

// Replicas reports streams as this node has stored them. It needs no leader.
type Replicas = engine.Replicas

// Replicas returns the reports of this node's own replicas.
func (s *Server) Replicas() *Replicas { return s.replicas }

// Report returns the state of the selected streams of a group that this node leads, or an error that wraps
// record.ErrNotLeader. It uses the engine in short steps and loads no stream.
func (s *Server) Report(ctx context.Context, group uint32, q ReportQuery) (*GroupReport, error) {
	return s.engines.Report(ctx, group, q)
}

// StreamNames returns the selected streams of a group, in order, from this node's copy of the directory. It needs no
// leader and ignores q.Limit. Group 0 selects the streams of all groups.
func (s *Server) StreamNames(group uint32, q ReportQuery) []StreamName {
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
		report, err := s.Report(ctx, group, ReportQuery{})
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
