package job

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// skipCmd has the arguments of finishCmd.
type skipCmd finishCmd

// Validate is called by the parser.
func (c *skipCmd) Validate() error { return (*finishCmd)(c).Validate() }

// Run counts dead jobs as done. Repeating it with the same result is harmless.
func (c *skipCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	skip, finish := change{done: "skipped"}, (*finishCmd)(c)
	skip.apply = func(ctx context.Context, job *jsapi.JobInfo) (*jsapi.JobInfo, error) {
		job, err := q.request(ctx, jsapi.VerbJobSkip, finish.request(job))
		if err != nil {
			return nil, err
		}
		return job, finish.checkRecorded(job)
	}
	skip.describe = func(job *jsapi.JobInfo) string {
		if c.Replace {
			return describeReplacement(job)
		}
		if len(job.Batches) == 0 {
			return fmt.Sprintf("Job %d counts as done.", job.Seq)
		}
		return fmt.Sprintf("Job %d counts as done. Jobs that died only because of it run again.", job.Seq)
	}
	return q.run(p, &c.Client, func(ctx context.Context) error { return q.changeEach(ctx, c.Jobs, &c.Lookup, skip) })
}
