package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// An enqueuer stores jobs with the same subject and headers, in order.
type enqueuer struct {
	*natsclient.Client
	queue, subject, headers string
	// timeout is how long a job is repeated without progress.
	timeout time.Duration
}

// enqueued is the outcome of one job.
type enqueued struct {
	Line      int    `json:"line,omitempty"`
	Seq       uint64 `json:"seq"`
	Duplicate bool   `json:"duplicate,omitempty"`
	rejection error
	queueID   string
}

func (e *enqueuer) maxPayload() int { return e.Publisher.MaxPayload(len(e.headers)) }

func (e *enqueuer) tooLarge(what string) error {
	return fmt.Errorf("%s exceeds the limit of %d bytes; store the data elsewhere, or raise the server's max_payload",
		what, e.maxPayload())
}

// enqueue returns an outcome for each job that is stored or rejected. If the cluster stops replying, the other jobs have
// neither outcome, and the error says whether they may be stored.
func (e *enqueuer) enqueue(ctx context.Context, payloads [][]byte) (outcomes []enqueued, err error) {
	jobs, headers := make([]transport.Job, len(payloads)), []byte(e.headers)
	for i, payload := range payloads {
		jobs[i] = transport.Job{Headers: headers, Payload: payload}
	}
	e.Publisher.Publish(ctx, transport.Call{Queue: e.queue, Subject: e.subject, Timeout: e.timeout, Ordered: true}, jobs)
	outcomes = make([]enqueued, len(jobs))
	for i, job := range jobs {
		outcomes[i] = enqueued{Seq: job.Seq, Duplicate: job.Duplicate, queueID: job.QueueID}
		switch {
		case job.Err == nil:
		case isRejection(job.Err):
			outcomes[i].rejection = natsclient.CauseOf(job.Err)
		case err == nil:
			err = e.explainFailure(ctx, job.Err)
		}
	}
	return outcomes, err
}

// isRejection reports whether a job is not stored for a reason that the server has given, or for its size.
func isRejection(err error) bool {
	_, fromServer := errors.AsType[*jsapi.Error](natsclient.CauseOf(err))
	return !transport.MayBeStored(err) && (fromServer || errors.Is(err, transport.ErrInvalid))
}

func (e *enqueuer) explainFailure(ctx context.Context, err error) error {
	cause := e.Explain(ctx, e.subject, natsclient.CauseOf(err))
	switch {
	case ctx.Err() != nil:
		return cause
	case errors.Is(err, transport.ErrNotStored) && errors.Is(natsclient.CauseOf(err), nats.ErrNoResponders):
		return fmt.Errorf(`not stored, because no queue took %s within %s; check "holdfast queue ls" and `+
			`"holdfast cluster status"`, e.subject, e.timeout)
	case errors.Is(err, transport.ErrNotStored):
		return fmt.Errorf("not stored, because the queue was not reached within %s: %w", e.timeout, cause)
	case errors.Is(err, transport.ErrUnconfirmed):
		return fmt.Errorf(`the cluster did not confirm within %s, so the jobs may or `+
			`may not be stored; check "holdfast cluster status" and "holdfast job ls"`, e.timeout)
	case transport.MayBeStored(err):
		return fmt.Errorf("the jobs may or may not be stored: %w", cause)
	}
	return cause
}
