package job

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/internal/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Help returns the details for --help.
func (*rerunCmd) Help() string {
	return `A dead job whose letter still exists is redriven, with all its headers. Any other job is copied from its record,
which holds up to 4 KiB of payload. The copy is due at once. It has the subject, tenant, key, priority, attempts, timeout and
backoff of the original, but no ID, unique name, batch, checkpoint or other header.`
}

// Run stores a new job for each one that has ended.
func (c *rerunCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit(), exact: true}
	originals := make(map[*jsapi.JobInfo]uint64)
	rerun := change{done: "rerun"}
	rerun.apply = func(ctx context.Context, job *jsapi.JobInfo) (*jsapi.JobInfo, error) {
		seq, err := q.rerun(ctx, job)
		if err != nil {
			return nil, err
		}
		next, err := q.request(ctx, jsapi.VerbJobInfo, jsapi.JobRef{Seq: seq})
		if err != nil { // it is stored nonetheless, and may have ended without a record
			next = &jsapi.JobInfo{Seq: seq, Subject: job.Subject}
		}
		originals[next] = job.Seq
		return next, nil
	}
	rerun.describe = func(job *jsapi.JobInfo) string {
		return fmt.Sprintf("Job %d runs again as job %d.", originals[job], job.Seq)
	}
	return q.run(p, &c.Client, func(ctx context.Context) error { return q.changeEach(ctx, c.Jobs, &c.Lookup, rerun) })
}

// rerun returns the sequence of the new job.
func (q *queue) rerun(ctx context.Context, job *jsapi.JobInfo) (uint64, error) {
	if job.DeadSeq != 0 {
		letter, err := q.Jobs.GetMessage(ctx, q.info.Config.JobQueue().DeadLetter, job.DeadSeq)
		if err != nil && !jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
			return 0, err
		}
		if letter != nil && jobclient.DecodeDeadLetter(&q.info.Config, letter).Seq == job.Seq {
			return q.redrive(ctx, job.DeadSeq)
		}
	}
	again, err := jobclient.NewRerun(&q.info.Config, job)
	if err != nil {
		return 0, err
	}
	var headers strings.Builder
	for name, value := range again.Headers {
		headers.WriteString(name + ": " + value + "\r\n")
	}
	out := &enqueuer{
		Client: q.Client, subject: again.Subject, headers: headers.String(), timeout: findRetries, target: targetBody,
	}
	outcomes, err := out.enqueue(ctx, [][]byte{again.Payload})
	if err != nil {
		return 0, err
	}
	return outcomes[0].Seq, outcomes[0].rejection
}

// redrive returns the sequence of the job that a dead letter becomes.
func (q *queue) redrive(ctx context.Context, letter uint64) (uint64, error) {
	var reply jsapi.RedriveResponse
	err := q.Jobs.Call(ctx, q.Subject(jsapi.VerbStreamRedrive, q.name), jsapi.RedriveRequest{Seq: letter}, &reply)
	switch {
	case err != nil:
		return 0, err
	case reply.Redriven == 0:
		return 0, fmt.Errorf("the queue did not take its dead letter back. This command says why: %s",
			q.CommandLine("holdfast", "queue", "redrive", q.name, "--seq", strconv.FormatUint(letter, 10)))
	}
	return reply.FirstSeq, nil
}
