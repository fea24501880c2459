package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// change is what cancel, run, rerun, finish or skip does to each job.
type change struct {
	// done completes the sentence "the job was ...".
	done  string
	apply func(context.Context, *jsapi.JobInfo) (*jsapi.JobInfo, error)
	// describe returns a sentence about a changed job.
	describe func(*jsapi.JobInfo) string
}

// Validate is called by the parser.
func (c *cancelCmd) Validate() error {
	if err := c.Bulk.check(&c.Lookup, len(c.Jobs) > 0 || c.Batch != ""); err != nil || c.Bulk.All {
		return err
	}
	if c.Removal != (natsclient.RemovalFlags{}) {
		return errors.New("--everything and --permanent need --all; the cancel of a job or a batch is always permanent")
	}
	return checkTarget(c.Queue, len(c.Jobs), c.Batch, &c.Lookup)
}

func (c *cancelCmd) children() bool { return c.Children == nil || *c.Children }

// Run cancels jobs or a batch.
func (c *cancelCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	if c.Bulk.All {
		return q.run(p, &c.Client, func(ctx context.Context) error {
			search := new(c.Bulk.request(c.Lookup.Tenant))
			req := jsapi.JobBulkRequest{
				Action: jsapi.BulkCancel, Children: c.children(), Removal: c.Removal.Options(search),
				SecondPass: natsclient.SecondPassOf(search),
			}
			return c.Bulk.changeAll(ctx, q, req, c.Lookup.Tenant)
		})
	}
	if c.Batch != "" {
		return q.run(p, &c.Client, func(ctx context.Context) error {
			req := jsapi.JobCancelRequest{JobRef: batchRequest(c.Batch, &c.Lookup).JobRef, Children: c.children()}
			batch, err := q.Jobs.RequestBatch(ctx, jsapi.VerbJobCancel, q.name, req)
			if err != nil {
				return q.explainBatchError(req.Batch, err)
			}
			return q.printBatch(batch)
		})
	}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		return q.changeEach(ctx, c.Jobs, &c.Lookup, c.cancelOne(q))
	})
}

func (c *cancelCmd) cancelOne(q *queue) change {
	cancel := change{done: "cancelled"}
	wasRunning, hadChildren := make(map[uint64]bool), make(map[uint64]bool)
	evenIfEnded := c.Children != nil && *c.Children
	cancel.apply = func(ctx context.Context, job *jsapi.JobInfo) (_ *jsapi.JobInfo, err error) {
		wasRunning[job.Seq] = job.State == jsapi.JobRunning
		hadChildren[job.Seq] = job.UnfinishedChildren > 0
		// A redrive would resume a child that the death of its parent has cancelled, unless it is cancelled again.
		mayBeResumed := job.State == jsapi.JobCancelled && (len(job.Batches) > 0 || job.Removal != 0)
		leftChildren := job.State == jsapi.JobCancelled && c.children()
		if job.Ended.IsZero() || evenIfEnded || mayBeResumed || leftChildren {
			req := jsapi.JobCancelRequest{JobRef: jsapi.JobRef{Seq: job.Seq}, Children: c.children()}
			job, err = q.request(ctx, jsapi.VerbJobCancel, req)
			if err != nil {
				return nil, err
			}
		}
		if job.State != jsapi.JobCancelled && !evenIfEnded {
			return nil, fmt.Errorf("it has already ended as %s; --children cancels any descendants that it has left",
				job.State)
		}
		return job, nil
	}
	cancel.describe = func(job *jsapi.JobInfo) string {
		text := fmt.Sprintf("Job %d is cancelled.", job.Seq)
		switch {
		case job.State != jsapi.JobCancelled:
			text = fmt.Sprintf("Job %d had already ended as %s.", job.Seq, job.State)
		case wasRunning[job.Seq]:
			text += " It was running; its worker learns that when it next extends the lease."
		}
		if evenIfEnded || (c.children() && hadChildren[job.Seq]) {
			text += " Any descendants are being cancelled."
		}
		return text
	}
	return cancel
}

// Validate is called by the parser.
func (c *runCmd) Validate() error {
	switch err := c.Bulk.check(&c.Lookup, len(c.Jobs) > 0 || c.Delay != nil || !c.At.IsZero()); {
	case err != nil:
		return err
	case c.Bulk.All && c.Bulk.State == nil:
		return errors.New("--all needs a --state, such as retrying; with delayed, it also ends sleeps and planned delays")
	case !c.Bulk.All && c.Queue != "" && len(c.Jobs) == 0:
		return errors.New(`expected "<job> ...", which are sequences or IDs, or --all`)
	}
	return nil
}

// Run moves the time at which jobs are due.
func (c *runCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	if c.Bulk.All {
		return q.run(p, &c.Client, func(ctx context.Context) error {
			return c.Bulk.changeAll(ctx, q, jsapi.JobBulkRequest{Action: "run", Wait: string(c.Wait)}, c.Lookup.Tenant)
		})
	}
	req := jsapi.JobRunRequest{At: c.At, Wait: string(c.Wait)}
	if c.Delay != nil {
		req.Delay = c.Delay.String()
	}
	move := change{done: "rescheduled"}
	move.apply = func(ctx context.Context, job *jsapi.JobInfo) (*jsapi.JobInfo, error) {
		switch {
		case job.DeadSeq != 0:
			return nil, fmt.Errorf("it is dead, as letter %s", q.describeLetter(ctx, job))
		case !job.Ended.IsZero():
			return nil, fmt.Errorf("it has already ended as %s. To run it again: %s", job.State,
				q.CommandLine("holdfast", "job", "rerun", q.name, fmt.Sprint(job.Seq), "--by-seq"))
		}
		req.Seq = job.Seq
		moved, err := q.request(ctx, jsapi.VerbJobRun, req)
		return moved, explainWaitFlag(err)
	}
	move.describe = func(job *jsapi.JobInfo) string {
		return fmt.Sprintf("Job %d is %s: %s.", job.Seq, job.State, summarize(job, q.now()))
	}
	return q.run(p, &c.Client, func(ctx context.Context) error { return q.changeEach(ctx, c.Jobs, &c.Lookup, move) })
}

// explainWaitFlag adds the flag to an error that asks for the name of a wait.
func explainWaitFlag(err error) error {
	if err != nil && strings.Contains(err.Error(), "name that wait to end it") {
		return fmt.Errorf("%w; name it with --wait", err)
	}
	return err
}

// Validate is called by the parser.
func (c *finishCmd) Validate() error { return c.checkResult(jsapi.MaxJobValue) }

func (c *finishCmd) checkResult(limit int) error {
	if len(c.Result.Text) > limit {
		return fmt.Errorf("--result has %d bytes; the limit is %d", len(c.Result.Text), limit)
	}
	return nil
}

func (c *finishCmd) request(job *jsapi.JobInfo) jsapi.JobFinishRequest {
	return jsapi.JobFinishRequest{JobRef: jsapi.JobRef{Seq: job.Seq}, Result: []byte(c.Result.Text), Replace: c.Replace}
}

// checkRecorded returns an error if a job that is done has another result than the command's.
func (c *finishCmd) checkRecorded(job *jsapi.JobInfo) error {
	switch {
	case string(job.Result) == c.Result.Text:
		return nil
	case job.ByHand != "":
		return fmt.Errorf("it is already done, with the result %.80q; --replace replaces that", job.Result)
	}
	return fmt.Errorf("it is already done, with the result %.80q", job.Result)
}

// Run ends jobs as done. Repeating it with the same result is harmless.
func (c *finishCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit()}
	finish := change{done: "finished"}
	finish.apply = func(ctx context.Context, job *jsapi.JobInfo) (_ *jsapi.JobInfo, err error) {
		if job.Ended.IsZero() || c.Replace {
			job, err = q.request(ctx, jsapi.VerbJobFinish, c.request(job))
			if err != nil {
				return nil, err
			}
		}
		if job.State != jsapi.JobDone {
			return nil, fmt.Errorf("it has already ended as %s", job.State)
		}
		return job, c.checkRecorded(job)
	}
	finish.describe = func(job *jsapi.JobInfo) string { return fmt.Sprintf("Job %d is done.", job.Seq) }
	if c.Replace {
		finish.describe = describeReplacement
	}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		if err := c.checkResult(q.info.Config.ResultLimit()); err != nil {
			return shell.Usage(err)
		}
		return q.changeEach(ctx, c.Jobs, &c.Lookup, finish)
	})
}

func describeReplacement(job *jsapi.JobInfo) string {
	return fmt.Sprintf("Job %d has the new result. Redrive any job that has died of the old one.", job.Seq)
}

// changeEach changes the jobs that it can, reports the others on standard error, and fails if there are any. It stops
// early only if the server does not reply.
func (q *queue) changeEach(ctx context.Context, jobs names, lookup *lookupFlags, c change) error {
	jobs, err := q.splitSequences(ctx, jobs, lookup)
	if err != nil {
		return err
	}
	changed := []*jsapi.JobInfo{}
	var failed error
	for _, name := range jobs {
		job, err := q.find(ctx, name, lookup)
		if err == nil {
			job, err = c.apply(ctx, job)
		}
		if err == nil {
			changed = append(changed, job)
			continue
		}
		if ctx.Err() != nil || natsclient.IsUnanswered(err) {
			failed = fmt.Errorf("stopped at job %s, which may or may not be %s: %w", name, c.done, err)
			break
		}
		natsclient.Line(q.Stderr, "Job %s was not %s: %s", name, c.done, err.Error())
	}
	if failed == nil && len(changed) < len(jobs) {
		failed = fmt.Errorf("%s %d of %s", c.done, len(changed), natsclient.Count(uint64(len(jobs)), "job"))
	}
	return cmp.Or(q.Print(changed, func(w io.Writer) {
		for _, job := range changed {
			natsclient.Line(w, "%s", c.describe(job))
		}
	}), failed)
}

// splitSequences expands the arguments of the form 7,8,12.
func (q *queue) splitSequences(ctx context.Context, jobs names, lookup *lookupFlags) (split names, err error) {
	for _, name := range jobs {
		if lookup.ByID || !strings.Contains(name, ",") || !sequences.MatchString(name) {
			split = append(split, name)
			continue
		}
		if !lookup.BySeq && len(name) <= jsapi.MaxNameLen {
			if err := q.checkNotAnID(ctx, name, nil, string(lookup.Tenant)); err != nil {
				return nil, err
			}
		}
		split = append(split, strings.Split(name, ",")...)
	}
	return split, nil
}
