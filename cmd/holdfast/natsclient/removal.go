package natsclient

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// RemovalFlags are the options of all purges and bulk cancels.
type RemovalFlags struct {
	Everything bool `help:"Also remove schedules and failure jobs."`
	Permanent  bool `help:"Keep nothing for holdfast queue undo."`
}

// Options returns the options of a removal. search is nil if its jobs are named by their sequences.
func (f RemovalFlags) Options(search *jsapi.JobSearchRequest) *jsapi.RemovalOptions {
	options := &jsapi.RemovalOptions{
		Permanent: f.Permanent, Everything: f.Everything || search == nil, SkipFailureTasks: true,
	}
	if search != nil {
		options.Selection = jobclient.SelectionOf(search)
	}
	return options
}

// maxInspected bounds the jobs that DescribeRemoval reads, because each takes a request.
const maxInspected = 1000

// effects has what a removal would do that an undo cannot take back.
type effects struct {
	failureTasks, failureJobs uint64
	parents                   []uint64 // that stay in the queue
	whyPermanent              string   // although the request is not
}

// DescribeRemoval returns the words that complete "cancel 3 jobs" or "purge 3 jobs" in a prompt. They count the failure
// tasks that would start, and the parents that would see a failed child, because an undo cannot take back what those do.
// A further sentence says why a setting or the cluster makes the removal permanent. The sequences of the request are sorted.
func (c *Client) DescribeRemoval(ctx context.Context, queue string, req *jsapi.JobBulkRequest) (text string, _ error) {
	e, err := c.inspect(ctx, queue, req)
	if err != nil {
		return "", fmt.Errorf("checking the effects on other jobs and on an undo, which --force skips: %w", err)
	}
	if req.Children {
		text = " with any descendants"
	}
	if req.SecondPass != nil {
		text += ", and further jobs that get the labels meanwhile"
	}
	if e.failureJobs > 0 && !req.Removal.Everything {
		text += ", except for " + Count(e.failureJobs, "failure job")
	}
	var scope string
	if len(req.Seqs) > maxInspected {
		scope = fmt.Sprintf(" for the first %d jobs alone", maxInspected)
	}
	if req.Action == jsapi.BulkCancel && (e.failureTasks > 0 || scope != "") {
		text += ", and start " + Count(e.failureTasks, "failure task") + scope
	}
	if len(e.parents) > 0 {
		text += ", and fail a child of " + Count(uint64(len(e.parents)), "other job") + scope
	}
	if e.whyPermanent != "" {
		text += ". This is permanent, because " + e.whyPermanent
	}
	return text, nil
}

func (c *Client) inspect(ctx context.Context, queue string, req *jsapi.JobBulkRequest) (e effects, err error) {
	if !req.Removal.Permanent {
		e.whyPermanent, err = c.Jobs.WhyPermanent(ctx, queue)
		if err != nil {
			return e, err
		}
	}
	seen := map[uint64]bool{0: true}
	for _, seq := range req.Seqs[:min(len(req.Seqs), maxInspected)] {
		job, err := c.findJob(ctx, queue, seq)
		if err != nil {
			return e, err
		}
		if job.FailureTask != "" {
			e.failureTasks++
		}
		if job.FailureOf != 0 {
			e.failureJobs++
		}
		if _, selected := slices.BinarySearch(req.Seqs, job.Parent); selected || seen[job.Parent] {
			continue
		}
		seen[job.Parent] = true
		parent, err := c.findJob(ctx, queue, job.Parent)
		if err != nil {
			return e, err
		}
		if _, selected := slices.BinarySearch(req.Seqs, parent.Seq); !selected && parent.Seq != 0 && !parent.State.Final() {
			e.parents = append(e.parents, parent.Seq)
		}
	}
	return e, nil
}

// findJob returns the info of a job or of its latest successor, which is empty if the job is unknown.
func (c *Client) findJob(ctx context.Context, queue string, seq uint64) (*jsapi.JobInfo, error) {
	job, err := c.Jobs.RequestJob(ctx, jsapi.VerbJobInfo, queue, jsapi.JobRef{Seq: seq, Follow: true})
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		return new(jsapi.JobInfo), nil
	}
	return job, err
}

// Progress returns a function that reports a count on standard error, at most once a second. format has one verb for it.
func (c *Client) Progress(format string) func(count uint64) {
	reported := time.Now()
	return func(count uint64) {
		if time.Since(reported) > time.Second {
			Line(c.Stderr, format, count)
			reported = time.Now()
		}
	}
}

// Removed is the part that the results of all purges and bulk cancels share.
type Removed struct {
	// Removal is the number for an undo. Permanent is why there is none.
	Removal   uint64 `json:"removal,omitempty"`
	Permanent string `json:"permanent,omitempty"`
	// FailureJobs counts the selected failure jobs that stay in the queue.
	FailureJobs uint64 `json:"failure_jobs,omitempty"`
	// Running are the jobs of a cancel by label whose workers have not stopped.
	Running []uint64 `json:"running,omitempty"`

	undo string
	keep time.Duration
}

// RemoveJobs is jobclient.Client.RemoveJobs with any second pass and a report of the progress. An error says how to
// continue or to go back.
func (c *Client) RemoveJobs(
	ctx context.Context, queue string, req *jsapi.JobBulkRequest,
) (jsapi.JobBulkResponse, Removed, error) {
	req.Removal.Token = rand.Text()
	reply, err := c.Jobs.RemoveJobs(ctx, queue, *req, c.Progress("Removed %d of "+strconv.Itoa(len(req.Seqs))+" so far."))
	result := Removed{FailureJobs: reply.FailureJobs}
	if err == nil && req.SecondPass != nil {
		err = c.takeSecondPass(ctx, queue, *req, &reply)
		result.Running = reply.Stopping
	}
	if r := reply.Removal; r != nil && r.Permanent != "" {
		result.Permanent = r.Permanent
	} else if r != nil && r.Kept > 0 {
		result.Removal, result.keep = r.Number, r.Expires.Sub(r.Time)
		result.undo = c.CommandLine("holdfast", "queue", "undo", queue, strconv.FormatUint(r.Number, 10))
	}
	wasRejected := reply.Removal == nil && !IsTemporary(err) && ctx.Err() == nil
	if err != nil && !wasRejected {
		err = fmt.Errorf("stopped after at least %d of %d jobs: %w; repeat the command for the rest, or list what can be "+
			"undone with: %s", reply.Changed, len(req.Seqs), err, c.CommandLine("holdfast", "queue", "undo", queue))
	}
	return reply, result, err
}

// Describe writes the lines that follow the number of the removed jobs.
func (r *Removed) Describe(w io.Writer, removed uint64) {
	if r.FailureJobs > 0 {
		Line(w, "Left %s in the queue. To remove those too, add --everything.", Count(r.FailureJobs, "failure job"))
	}
	if len(r.Running) > 0 {
		Line(w, "The workers of %s have not stopped yet, and may still enqueue jobs. Repeat the command for those.",
			Count(uint64(len(r.Running)), "job"))
	}
	switch {
	case r.undo != "":
		Line(w, "To undo this within %s, run: %s", Duration(r.keep), r.undo)
	case r.Permanent != "" && removed > 0:
		Line(w, "This cannot be undone, because %s.", r.Permanent)
	}
}
