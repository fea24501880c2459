package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Exit codes of wait, for a job that is not done.
const (
	exitDead      = 5
	exitCancelled = 6
	exitTimeout   = 7
	exitUnknown   = 8
	// exitTruncated is for a job that is done, if --result could not print its whole result.
	exitTruncated = 9
)

const (
	// waitPerRequest is short, because a request whose leader dies is noticed only by its timeout.
	waitPerRequest = 5 * time.Second
	replyTimeout   = 2 * waitPerRequest
	findRetries    = 15 * time.Second
	retryPause     = 250 * time.Millisecond
)

// Validate is called by the parser.
func (c *waitCmd) Validate() error {
	if c.Result && c.Batch != "" {
		return errors.New(`a batch has no result; "holdfast job ls --batch" lists its members`)
	}
	return cmp.Or(checkTarget(c.Queue, len(c.Job), c.Batch, &c.Lookup), c.Access.Check("--"))
}

// Run waits for the end of a job or a batch, and prints it.
func (c *waitCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	flags := &natsclient.ClientFlags{Server: c.Server, Access: c.Access, Timeout: replyTimeout}
	flags.JSON = c.JSON
	return p.Run(connectionName, flags, func(ctx context.Context, client *natsclient.Client) error {
		if c.Batch != "" {
			return c.waitForBatch(ctx, q, client)
		}
		return c.awaitJob(ctx, q, client)
	})
}

// awaitJob prints the job or its result when it has ended. Its error has the exit code of the outcome.
func (c *waitCmd) awaitJob(ctx context.Context, q *queue, client *natsclient.Client) error {
	job, err := c.waitForJob(ctx, q, client)
	switch {
	case errors.Is(err, errLeft), errors.Is(err, jobclient.ErrQueueReplaced):
		return shell.Exit(exitUnknown, err)
	case err != nil:
		return err
	case c.Result && job.ResultError() != "":
		err = shell.Exit(exitTruncated,
			fmt.Errorf("job %d is done, but its result was not stored: %s", job.Seq, job.ResultError()))
	case c.Result:
		_, err = q.Stdout.Write(job.Result)
		if err == nil && job.ResultTruncated {
			err = shell.Exit(exitTruncated, fmt.Errorf(
				"job %d is done, but its worker truncated the result to %d bytes; "+
					"store a larger result elsewhere, and return its name", job.Seq, len(job.Result)))
		}
	default:
		err = q.Print(job, func(w io.Writer) { q.describe(ctx, w, job) })
	}
	return cmp.Or(err, outcome(job))
}

// waitForJob returns the job once its state is final, or its last known state after --timeout.
func (c *waitCmd) waitForJob(ctx context.Context, q *queue, client *natsclient.Client) (job *jsapi.JobInfo, err error) {
	err = c.start(ctx, q, client, func() (err error) {
		job, err = q.find(ctx, string(c.Job), &c.Lookup)
		return err
	})
	if err != nil || job.State.Final() {
		return job, err
	}
	if job.State == jsapi.JobSchedule {
		return nil, fmt.Errorf("job %d is a schedule, which never runs itself; wait for a job on %s", job.Seq, job.Target)
	}
	req := jsapi.JobInfoRequest{JobRef: jsapi.JobRef{Seq: job.Seq}, Wait: waitPerRequest.String()}
	err = c.await(ctx, q, func(ctx context.Context) (ended bool, err error) {
		latest, err := q.findSeq(ctx, req)
		job = cmp.Or(latest, job)
		return job.State.Final(), err
	})
	return job, err
}

// start opens the queue and calls find. It retries for a while, since the command may have started during a leader change.
func (c *waitCmd) start(ctx context.Context, q *queue, client *natsclient.Client, find func() error) error {
	client.Jobs.Pin = &q.pin
	limit := findRetries
	if c.Timeout != nil {
		limit = min(limit, *c.Timeout)
	}
	return natsclient.Retry(ctx, limit, func() error {
		if err := q.open(ctx, client); err != nil {
			return err
		}
		return find()
	})
}

// await calls poll until it reports the end, or until --timeout, which is not an error.
func (c *waitCmd) await(ctx context.Context, q *queue, poll func(context.Context) (ended bool, err error)) error {
	waiting := ctx
	if c.Timeout != nil {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, *c.Timeout)
		defer cancel()
	}
	for warned := ""; waiting.Err() == nil; {
		switch ended, err := poll(waiting); {
		case err == nil && ended:
			return nil
		case err == nil:
			warned = ""
		case waiting.Err() != nil:
		case !natsclient.IsTemporary(err):
			return err
		default:
			warning := c.describeOutage(q.Outage())
			if warning != warned {
				natsclient.Line(q.Stderr, "%s", warning)
			}
			warned = warning
			transport.Sleep(waiting, retryPause)
		}
	}
	return context.Cause(ctx)
}

func (c *waitCmd) describeOutage(outage error) string {
	text := "The server is unavailable or busy; still waiting."
	if outage == nil {
		return text
	}
	text += " The command is " + outage.Error()
	if c.Timeout == nil {
		text += " (to end such a wait, give it a timeout)"
	}
	return text
}

// outcome returns an error with an exit code, unless the job is done.
func outcome(job *jsapi.JobInfo) error {
	switch job.State {
	case jsapi.JobDone:
		return nil
	case jsapi.JobDead:
		if n := len(job.Errors); n > 0 {
			return shell.Exit(exitDead, fmt.Errorf("job %d is dead: %.200s", job.Seq, job.Errors[n-1].Text))
		}
		return shell.Exit(exitDead, fmt.Errorf("job %d is dead", job.Seq))
	case jsapi.JobCancelled:
		return shell.Exit(exitCancelled, fmt.Errorf("job %d was cancelled", job.Seq))
	default:
		return shell.Exit(exitTimeout, fmt.Errorf("job %d did not end within --timeout", job.Seq))
	}
}
