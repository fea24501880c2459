package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Help returns the details for --help.
func (*rerunCmd) Help() string {
	return `A dead job whose letter still exists is redriven, with all its headers and the relatives that it needs. A job
that has come back as such a relative is left alone, unless you give its new sequence. Any other job is copied from its
record, which holds up to 4 KiB of payload. The copy is due at once. It has the subject, tenant, key, priority, attempts,
timeout and backoff of the original, but no ID, unique name, batch, checkpoint or TTL. A job that had custom headers
is rejected, because its record lacks them.`
}

// Run stores a new job for each one that has ended.
func (c *rerunCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit(), exact: true, showsRecords: true}
	originals := make(map[*jsapi.JobInfo]uint64)
	leftAlone := make(map[*jsapi.JobInfo]uint64)
	rerun := change{done: "rerun"}
	rerun.apply = func(ctx context.Context, job *jsapi.JobInfo) (*jsapi.JobInfo, error) {
		if job.State == jsapi.JobDone && c.namesBySequence(job) { // the caller means this job, not the dead one before it
			job.RedrivenWith = 0
		}
		seq, err := q.rerun(ctx, job, c.Redrive.NewRequest())
		if err != nil {
			return nil, err
		}
		if seq == 0 { // a script may wait for the job in the result
			latest := cmp.Or(q.Jobs.FindRedriven(ctx, q.name, job), job)
			leftAlone[latest] = job.Seq
			return latest, nil
		}
		next, err := q.request(ctx, jsapi.VerbJobInfo, jsapi.JobRef{Seq: seq})
		if err != nil { // it is stored nonetheless, and may have ended without a record
			next = &jsapi.JobInfo{Seq: seq, Subject: job.Subject}
		}
		originals[next] = job.Seq
		return next, nil
	}
	rerun.describe = func(job *jsapi.JobInfo) string {
		if seq := leftAlone[job]; seq != 0 {
			return fmt.Sprintf("Job %d was left alone.", seq)
		}
		return fmt.Sprintf("Job %d runs again as job %d.", originals[job], job.Seq)
	}
	return q.run(p, &c.Client, func(ctx context.Context) error { return q.changeEach(ctx, c.Jobs, &c.Lookup, rerun) })
}

// namesBySequence reports whether an argument is the sequence of a job.
func (c *rerunCmd) namesBySequence(job *jsapi.JobInfo) bool {
	arguments := strings.Split(strings.Join(c.Jobs, ","), ",")
	return !c.Lookup.ByID && slices.Contains(arguments, strconv.FormatUint(job.Seq, 10))
}

// rerun returns the sequence of the new job. It returns 0 after a warning that explains why there is none.
func (q *queue) rerun(ctx context.Context, job *jsapi.JobInfo, redrive jsapi.RedriveRequest) (uint64, error) {
	if job.DeadSeq != 0 {
		letter, err := q.Jobs.GetMessage(ctx, q.info.Config.JobQueue().DeadLetter, job.DeadSeq)
		if err != nil && !jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
			return 0, err
		}
		if letter != nil && jobclient.DecodeDeadLetter(&q.info.Config, letter).Seq == job.Seq {
			redrive.Seq = job.DeadSeq
			return q.redrive(ctx, redrive)
		}
	}
	// A copy would repeat the work of a job that a script has merely listed as dead, together with its parent.
	latest := cmp.Or(q.Jobs.FindRedriven(ctx, q.name, job), job)
	if latest.RedrivenWith != 0 && (latest != job || job.State != jsapi.JobCancelled) {
		natsclient.Line(q.Stderr, "Warning: job %d has already come back with the redrive of job %d, and is %s.",
			job.Seq, latest.RedrivenWith, latest.State)
		return 0, nil
	}
	if redrive.RetryFailed || redrive.Replay {
		return 0, errors.New("each of --retry-failed and --replay needs a dead letter, and the job has none. " +
			"Without the flag, a copy of the job runs all its steps")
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
		Client: q.Client, queue: q.name, subject: again.Subject, headers: headers.String(), timeout: findRetries,
	}
	outcomes, err := out.enqueue(ctx, [][]byte{again.Payload})
	if err != nil {
		return 0, err
	}
	return outcomes[0].Seq, outcomes[0].rejection
}

// redrive returns the sequence of the job that a dead letter becomes, or 0 as rerun does.
func (q *queue) redrive(ctx context.Context, request jsapi.RedriveRequest) (uint64, error) {
	reply, err := q.Jobs.Redrive(ctx, q.name, request)
	for _, warning := range reply.Warnings {
		natsclient.Line(q.Stderr, "Warning: %s.", warning.Text)
	}
	switch {
	case err != nil:
		return 0, err
	case reply.SkippedFor.Children > 0:
		return 0, nil
	case reply.Redriven == 0:
		return 0, fmt.Errorf("the queue did not take its dead letter back. This command says why: %s",
			q.CommandLine("holdfast", "queue", "redrive", q.name, "--seq", strconv.FormatUint(request.Seq, 10)))
	}
	return reply.FirstSeq, nil
}
