package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// infoTimeout bounds the request of [Info].
const infoTimeout = 5 * time.Second

type waitError struct{ step, batches string }

func (e waitError) Error() string { return "waiting for " + e.batches }

// Wait returns the error with which a handler suspends its job until every member of 1 to 16 batches has ended, whatever
// the outcome. The job frees its slot and uses no attempt. The handler then starts from the top, with step as its
// [Job.Progress]. Step and wait are saved together, so no run sees the step without having waited.
//
// The queue needs history. The attempt fails if a batch has never had a member, or if the job itself is one.
// [errors.Is] matches two waits with the same arguments.
func Wait(step string, batches ...string) error { return waitError{step, strings.Join(batches, ",")} }

// wait suspends the job. If the server rejects that, the attempt fails with the reason.
func (r *run) wait(e waitError) error {
	if err := checkProgress(e.step); err != nil {
		return errors.Join(err, r.fail(err))
	}
	headers := r.checkpointHeader() + wire.HeaderLine(jsapi.HdrJobProgress, e.step)
	reply := r.lease.Await(jsapi.ReplyWait+" "+e.batches, headers).Answer
	if err := rejection(reply); err == nil || errors.Is(err, errUnconfirmed) {
		return err
	}
	remedy := "the queue needs history"
	switch {
	case reply == jsapi.ReplyErrBadBatch:
		remedy = fmt.Sprintf("name 1 to %d batches of the job's tenant that have members, other than the job's own",
			jsapi.MaxJobAfter)
	case strings.HasPrefix(reply, jsapi.ReplyErrBadBatch):
		remedy = "put more children into each batch, or continue in a new job"
	case strings.HasPrefix(reply, jsapi.ReplyErrTooLarge):
		remedy = stepError(reply).Error()
	}
	failure := fmt.Errorf("cannot wait for %.200q: the server replied %q; %s", e.batches, reply, remedy)
	return errors.Join(failure, r.fail(failure))
}

// Info returns a job of the queue that cfg names, with its state and result. A job that has waited for its children reads
// them with it, by ID. The connection needs permission for $JS.API.JOB.INFO.<queue>.
//
// The error is a *[jsapi.Error] if the server rejected the request, for example because the job's record has expired.
func Info(ctx context.Context, nc *nats.Conn, cfg Config, job jsapi.JobRef) (*jsapi.JobInfo, error) {
	if !jsapi.ValidName(cfg.Queue) || job.Batch != "" {
		return nil, errors.New("name a queue, and a job by its sequence or ID")
	}
	request, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	subject := jsapi.JobSubject(jsapi.DomainPrefix(cfg.Domain), jsapi.VerbJobInfo, cfg.Queue)
	m, err := nc.RequestWithContext(ctx, subject, request)
	if err != nil {
		return nil, fmt.Errorf("requesting %s: %w", subject, err)
	}
	info := new(jsapi.JobInfo)
	if err := jobclient.DecodeReply(m.Data, info); err != nil {
		return nil, err
	}
	return info, nil
}
