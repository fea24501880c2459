package ingress

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// JobCounts are the jobs of one consumer of a job queue.
type JobCounts struct {
	jsapi.JobCounts
	Account, Stream, Consumer string
}

// jobCountsWait bounds the wait of Server.JobCounts for the engines.
const jobCountsWait = time.Second

// JobCounts returns the counts of the job queues that this node leads. It leaves out a group that is too busy to reply.
func (s *Server) JobCounts() (all []JobCounts) {
	s.mu.RLock()
	engines := len(s.mu.engines)
	results := make(chan []JobCounts, engines)
	for _, e := range s.mu.engines {
		e.Post(func() { results <- e.jobCounts() })
	}
	s.mu.RUnlock()
	timeout := time.After(jobCountsWait)
	for range engines {
		select {
		case counts := <-results:
			all = append(all, counts...)
		case <-timeout:
			return all
		}
	}
	return all
}

func (e *engine) jobCounts() (all []JobCounts) {
	for _, st := range e.streams {
		st.consumers.EachJobCount(func(consumer string, counts *jsapi.JobCounts) {
			all = append(all, JobCounts{Account: st.Row.Account, Stream: st.name, Consumer: consumer, JobCounts: *counts})
		})
	}
	return all
}
