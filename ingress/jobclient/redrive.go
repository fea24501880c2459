package jobclient

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Redrive moves dead letters back. After an error, the reply has the counts that were reached.
func (c Client) Redrive(ctx context.Context, queue string, req jsapi.RedriveRequest) (jsapi.RedriveResponse, error) {
	return callStream[jsapi.RedriveResponse](ctx, c, jsapi.VerbStreamRedrive, queue, req)
}

// ReadRedriveWarnings returns the server's warnings about the saved failures that the redrive of a job would replay.
func (c Client) ReadRedriveWarnings(ctx context.Context, queue string, job *jsapi.JobInfo) ([]string, error) {
	if job.DeadSeq == 0 || job.Journal == nil {
		return nil, nil
	}
	type warnings struct {
		Texts []string `json:"redrive_warnings"`
	}
	request := jsapi.JobInfoRequest{JobRef: jsapi.JobRef{Seq: job.Seq}, JournalFrom: &job.Journal.Entries}
	reply, err := callStream[warnings](ctx, c, jsapi.VerbJobInfo, queue, request)
	return reply.Texts, err
}
