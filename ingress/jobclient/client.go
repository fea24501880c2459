package jobclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Transport sends a request and returns its reply. It must be safe for concurrent use.
type Transport interface {
	Send(ctx context.Context, subject string, body []byte) ([]byte, error)
}

// Client calls the JetStream API of one account.
type Client struct {
	Transport Transport
	// Prefix precedes the verb in the subjects that the client builds, as in "$JS.API.".
	Prefix string
	// Pin is set by a caller that waits for one job.
	Pin *QueuePin

	maxData uint32 // see Previews
	text    string // see Containing
}

// Call sends a request as JSON, or an empty one for nil. It fills in reply even if the server reports an error.
func (c Client) Call(ctx context.Context, subject string, request, reply any) (err error) {
	var data []byte
	if request != nil {
		data, err = json.Marshal(request)
		if err != nil {
			return err
		}
	}
	data, err = c.Transport.Send(ctx, subject, data)
	if err != nil {
		return err
	}
	if c.Pin != nil && !c.Pin.Accepts(data) {
		return ErrQueueReplaced
	}
	return DecodeReply(data, reply)
}

// DecodeReply decodes a reply of the JetStream API, and returns the error in it as a *jsapi.Error.
func DecodeReply(data []byte, reply any) error {
	var status jsapi.Response
	if err := errors.Join(json.Unmarshal(data, &status), json.Unmarshal(data, reply)); err != nil {
		return fmt.Errorf("the reply %.100q is not one of the JetStream API: %w", data, err)
	}
	switch {
	case status.Error == nil:
		return nil
	case status.Error.Reason == "unsupported":
		return fmt.Errorf("%w; upgrade every node to the release of this program", status.Error)
	}
	return status.Error
}

func callStream[T any](ctx context.Context, c Client, verb jsapi.Verb, stream string, request any) (reply T, err error) {
	err = c.Call(ctx, c.Prefix+verb.String()+"."+stream, request, &reply)
	return reply, err
}

// RequestJob sends a JOB request whose reply is one job.
func (c Client) RequestJob(ctx context.Context, verb jsapi.Verb, queue string, request any) (*jsapi.JobInfo, error) {
	reply, err := callStream[jsapi.JobInfoResponse](ctx, c, verb, queue, request)
	if err == nil && reply.JobInfo == nil {
		err = fmt.Errorf("the reply to %s has no job", verb)
	}
	return reply.JobInfo, err
}

// FindRedriven returns the latest job that redrives or undos have made of a dead or cancelled one. It returns nil if
// there is none, or if the server cannot tell, for example because that job's record has expired.
func (c Client) FindRedriven(ctx context.Context, queue string, job *jsapi.JobInfo) *jsapi.JobInfo {
	if job.DeadSeq == 0 && job.State != jsapi.JobCancelled {
		return nil
	}
	latest, err := c.RequestJob(ctx, jsapi.VerbJobInfo, queue, jsapi.JobRef{Seq: job.Seq, Follow: true})
	if err != nil || latest.Seq == job.Seq {
		return nil
	}
	return latest
}

// RequestBatch sends a JOB request whose reply is one batch.
func (c Client) RequestBatch(ctx context.Context, verb jsapi.Verb, queue string, request any) (*jsapi.BatchInfo, error) {
	reply, err := callStream[jsapi.BatchInfoResponse](ctx, c, verb, queue, request)
	if err == nil && reply.BatchInfo == nil {
		err = fmt.Errorf("the reply to %s has no batch", verb)
	}
	return reply.BatchInfo, err
}

// ListJobs returns one page of the jobs that a request selects.
func (c Client) ListJobs(ctx context.Context, queue string, request jsapi.JobListRequest) (jsapi.JobListResponse, error) {
	if c.text != "" {
		return c.listContaining(ctx, queue, request)
	}
	return callStream[jsapi.JobListResponse](ctx, c, jsapi.VerbJobList, queue, request)
}

// ScanJobs calls visit for each job that a request selects, by sequence, until visit returns false.
func (c Client) ScanJobs(
	ctx context.Context, queue string, req jsapi.JobListRequest, visit func(*jsapi.JobInfo) bool,
) error {
	for req.Limit = jsapi.MaxJobListLimit; ; {
		page, err := c.ListJobs(ctx, queue, req)
		if err != nil {
			return err
		}
		for i := range page.Jobs {
			if !visit(&page.Jobs[i]) {
				return nil
			}
		}
		req.From = page.Next
		if page.Next == 0 {
			return nil
		}
	}
}
