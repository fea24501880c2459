package job

import (
	"context"
	"fmt"
	"io"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run drops the saved outcome of a workflow's step.
func (c *forgetCmd) Run(p *natsclient.Process) error {
	q, step := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}, c.Step.Text
	return q.run(p, &c.Client, func(ctx context.Context) error {
		job, err := q.find(ctx, string(c.Job), &c.Lookup)
		switch {
		case err != nil:
			return err
		case job.DeadSeq != 0:
			return fmt.Errorf("job %d is dead. To redrive it without the step: %s", job.Seq,
				q.CommandLine("holdfast", "queue", "redrive", q.name, "--seq", fmt.Sprint(job.DeadSeq), "--forget", step))
		case job.KeptFor != 0:
			return fmt.Errorf("the death of job %d has cancelled job %d. Redrive job %[1]d first, which continues it",
				job.KeptFor, job.Seq)
		case !job.Ended.IsZero():
			return fmt.Errorf("job %d has ended as %s. To run all its steps again: %s", job.Seq, job.State,
				q.jobCommand("rerun", job.Seq))
		}
		if err := q.Jobs.CheckSteps(ctx, q.name, job.Seq, step); err != nil {
			return err
		}
		request := jsapi.JobForgetRequest{JobRef: jsapi.JobRef{Seq: job.Seq}, Step: step}
		job, err = q.request(ctx, jsapi.VerbJobForget, request)
		if err != nil {
			return err
		}
		return q.Print(job, func(w io.Writer) {
			natsclient.Line(w, "Job %d has forgotten %s, and keeps its other steps. It is %s: %s.", job.Seq, step,
				string(job.State), summarize(job, q.now()))
		})
	})
}
