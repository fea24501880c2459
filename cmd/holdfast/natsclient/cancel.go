package natsclient

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxInspected bounds the jobs that DescribeCancel reads, because each takes a request.
const maxInspected = 1000

// DescribeCancel returns the words that complete "cancel 3 jobs" in a prompt. They count the failure tasks that would start,
// because those cannot be taken back.
func (c *Client) DescribeCancel(ctx context.Context, queue string, req jsapi.JobBulkRequest) (text string, _ error) {
	seqs := req.Seqs
	var failureTasks uint64
	for _, seq := range seqs[:min(len(seqs), maxInspected)] {
		job, err := c.Jobs.RequestJob(ctx, jsapi.VerbJobInfo, queue, jsapi.JobRef{Seq: seq})
		switch {
		case jsapi.IsCode(err, jsapi.CodeNoMessageFound):
		case err != nil:
			return "", fmt.Errorf("counting the failure tasks, which --force skips: %w", err)
		case job.FailureTask != "":
			failureTasks++
		}
	}
	if req.Children {
		text = " with any descendants"
	}
	switch {
	case len(seqs) > maxInspected:
		text += fmt.Sprintf(", and start %s for the first %d jobs alone", Count(failureTasks, "failure task"), maxInspected)
	case failureTasks > 0:
		text += ", and start " + Count(failureTasks, "failure task")
	}
	return text, nil
}
