package natsclient

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// These bound a ChildCheck, which needs one request for each job. The time applies to each of its two passes.
const (
	maxCheckedJobs = 1000
	maxCheckTime   = 2 * time.Second
)

// A ChildCheck warns of the unfinished children of jobs that were cancelled by a request whose reply does not count them.
// It never fails a command. The zero value checks nothing.
type ChildCheck struct {
	Queue string
	Seqs  []uint64
	// Arguments select these jobs in "holdfast job cancel". By default, the warning names the parents by sequence.
	Arguments []string

	incomplete bool
}

// Select adds the jobs that a request lists, unless they are done or dead.
func (k *ChildCheck) Select(ctx context.Context, c *Client, req jsapi.JobListRequest) {
	k.runPass(ctx, c, func(ctx context.Context) error {
		return c.Jobs.ScanJobs(ctx, k.Queue, req, func(job *jsapi.JobInfo) bool {
			if job.State != jsapi.JobDone && job.State != jsapi.JobDead && job.State != jsapi.JobSchedule {
				k.Seqs = append(k.Seqs, job.Seq)
			}
			return len(k.Seqs) <= maxCheckedJobs
		})
	})
}

// Warn writes to standard error. It must follow the cancel, so that it does not count children that were cancelled too.
func (k *ChildCheck) Warn(ctx context.Context, c *Client) {
	var parents []string
	var children uint64
	k.runPass(ctx, c, func(ctx context.Context) (err error) {
		parents, children, err = k.findParents(ctx, c)
		return err
	})
	if children > 0 {
		arguments := k.Arguments
		if arguments == nil {
			arguments = []string{strings.Join(parents, ","), "--by-seq"}
		}
		remedy := slices.Concat([]string{"holdfast", "job", "cancel", k.Queue}, arguments, []string{"--children"})
		Line(c.Stderr, "Warning: the cancelled jobs leave %s in the queue. To cancel them too: %s",
			Count(children, "unfinished child job"), c.CommandLine(remedy...))
	}
	if k.incomplete || len(k.Seqs) > maxCheckedJobs {
		Line(c.Stderr, "Warning: not all cancelled jobs were checked for unfinished children, which stay in the queue. "+
			`"holdfast job cancel --children" includes them.`)
	}
}

// runPass makes the check incomplete if a pass fails, takes too long, or lacks a permission.
func (k *ChildCheck) runPass(ctx context.Context, c *Client, pass func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, maxCheckTime)
	defer cancel()
	_ = c.IfPermitted(ctx, func(ctx context.Context) error { // Warn reports the failure
		err := pass(ctx)
		k.incomplete = k.incomplete || err != nil
		return err
	})
}

func (k *ChildCheck) findParents(ctx context.Context, c *Client) (parents []string, children uint64, _ error) {
	for _, seq := range k.Seqs[:min(len(k.Seqs), maxCheckedJobs)] {
		job, err := c.Jobs.RequestJob(ctx, jsapi.VerbJobInfo, k.Queue, jsapi.JobRef{Seq: seq})
		switch {
		case jsapi.IsCode(err, jsapi.CodeNoMessageFound): // a schedule leaves no record
		case err != nil:
			return parents, children, err
		case job.UnfinishedChildren > 0 && !job.CancelsChildren:
			parents = append(parents, strconv.FormatUint(seq, 10))
			children += job.UnfinishedChildren
		}
	}
	return parents, children, nil
}
