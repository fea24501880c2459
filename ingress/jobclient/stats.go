package jobclient

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Stats returns the statistics of a job queue.
func (c Client) Stats(ctx context.Context, queue string, request jsapi.JobStatsRequest) (jsapi.JobStatsResponse, error) {
	return callStream[jsapi.JobStatsResponse](ctx, c, jsapi.VerbJobStats, queue, request)
}

// Workers returns the workers of a job queue.
func (c Client) Workers(ctx context.Context, queue string) (jsapi.JobWorkersResponse, error) {
	return callStream[jsapi.JobWorkersResponse](ctx, c, jsapi.VerbJobWorkers, queue, nil)
}
