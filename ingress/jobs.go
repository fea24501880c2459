package ingress

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// JobCounts are the jobs of one consumer of a job queue.
type JobCounts struct {
	jsapi.JobCounts
	Account, Stream, Consumer string
}

// jobCountsWait bounds the wait of Server.JobCounts for each engine.
const jobCountsWait = time.Second

// JobCounts returns the counts of the job queues that this node leads. It leaves out a group that is too busy to reply.
func (s *Server) JobCounts() (all []JobCounts) {
	for group := range s.cfg.Groups {
		ctx, cancel := context.WithTimeout(s.scope.Ctx, jobCountsWait)
		report, err := s.Report(ctx, group+1, ReportQuery{})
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
