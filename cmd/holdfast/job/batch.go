package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// checkTarget demands either jobs or a batch. The parser reports a missing queue itself.
func checkTarget(queue string, jobs int, batch natsclient.Value, lookup *lookupFlags) error {
	switch {
	case batch != "" && (jobs > 0 || lookup.ByID || lookup.BySeq):
		return errors.New("give either a job or --batch, not both")
	case queue != "" && batch == "" && jobs == 0:
		return errors.New(`expected "<job>", which is a sequence or an ID, or --batch NAME`)
	}
	return nil
}

func batchRequest(name natsclient.Value, lookup *lookupFlags) jsapi.JobInfoRequest {
	return jsapi.JobInfoRequest{JobRef: jsapi.JobRef{Batch: string(name), Tenant: string(lookup.Tenant)}}
}

// requestBatch sends JOB.INFO for a batch.
func (q *queue) requestBatch(ctx context.Context, req jsapi.JobInfoRequest) (*jsapi.BatchInfo, error) {
	batch, err := q.Jobs.RequestBatch(ctx, jsapi.VerbJobInfo, q.name, req)
	return batch, q.explainBatchError(req.Batch, err)
}

func (q *queue) explainBatchError(batch string, err error) error {
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		return fmt.Errorf("%s has no batch %q: it has had no member, was forgotten, or needs another --tenant",
			q.name, batch)
	}
	return err
}

// showBatch prints the info of a batch.
func (q *queue) showBatch(ctx context.Context, req jsapi.JobInfoRequest) error {
	batch, err := q.requestBatch(ctx, req)
	if err != nil {
		return err
	}
	return q.printBatch(batch)
}

func (q *queue) printBatch(b *jsapi.BatchInfo) error {
	state := "open; more jobs may join it"
	switch {
	case b.Cancelled:
		state = "cancelled"
	case b.Closed:
		state = "closed; it takes no new members"
	}
	list := func(flag string) string {
		words := []string{"holdfast", "job", "ls", q.name, flag, b.Batch}
		if b.Tenant != "" {
			words = append(words, "--tenant", b.Tenant)
		}
		return q.CommandLine(words...)
	}
	return q.Print(b, func(w io.Writer) {
		natsclient.Line(w, "Batch\t%s in %s", b.Batch, q.name)
		if b.Tenant != "" {
			natsclient.Line(w, "Tenant\t%s", b.Tenant)
		}
		natsclient.Line(w, "State\t%s", state)
		natsclient.Line(w, "Members\t%d pending, %d done, %d failed. See: %s", b.Pending, b.Done, b.Failed, list("--batch"))
		if b.Rejected > 0 {
			natsclient.Line(w, "Rejected\t%s that the queue did not store", natsclient.Count(b.Rejected, "job"))
		}
		if b.Waiters > 0 {
			natsclient.Line(w, "Waiting\t%s. See: %s", natsclient.Count(b.Waiters, "job"), list("--after"))
		}
		natsclient.Line(w, "Created\t%s", natsclient.When(b.Created, q.now()))
		if !b.Ended.IsZero() {
			natsclient.Line(w, "Ended\t%s", natsclient.When(b.Ended, q.now()))
		}
	})
}

// waitForBatch waits until a batch has no pending member, and prints it.
func (c *waitCmd) waitForBatch(ctx context.Context, q *queue, client *natsclient.Client) error {
	var batch *jsapi.BatchInfo
	req := batchRequest(c.Batch, &c.Lookup)
	poll := func(ctx context.Context) (ended bool, err error) {
		latest, err := q.requestBatch(ctx, req)
		batch = cmp.Or(latest, batch)
		return err == nil && batch.Pending == 0, err
	}
	err := c.start(ctx, q, client, func() error {
		_, err := poll(ctx)
		return err
	})
	req.Wait = waitPerRequest.String()
	if err == nil && batch.Pending > 0 {
		err = c.await(ctx, q, poll)
	}
	if err != nil {
		return err
	}
	return cmp.Or(q.printBatch(batch), batchOutcome(batch))
}

// batchOutcome returns an error with an exit code, unless every member is done.
func batchOutcome(b *jsapi.BatchInfo) error {
	switch {
	case b.Pending > 0:
		return shell.Exit(exitTimeout, fmt.Errorf("batch %s did not end within --timeout", b.Batch))
	case b.Cancelled:
		return shell.Exit(exitCancelled, fmt.Errorf("batch %s was cancelled", b.Batch))
	case b.Failed > 0:
		return shell.Exit(exitDead, fmt.Errorf("%s of batch %s failed", natsclient.Count(b.Failed, "job"), b.Batch))
	case b.Rejected > 0 && !b.Closed:
		return shell.Exit(exitDead,
			fmt.Errorf("the queue rejected %s of batch %s", natsclient.Count(b.Rejected, "job"), b.Batch))
	}
	return nil
}

// searchBatch visits the selected members or waiters of a batch. The server lists those that have ended too.
func (c *lsCmd) searchBatch(ctx context.Context, q *queue, now time.Time, visit visitor) error {
	if _, err := q.requestBatch(ctx,
		batchRequest(cmp.Or(c.Batch, c.After), &lookupFlags{Tenant: c.Match.Tenant})); err != nil {
		return err
	}
	req, _ := c.storedRequest()
	req.Batch, req.After = string(c.Batch), string(c.After)
	if len(c.State) > 1 {
		req.State, req.View = "", ""
	}
	return q.Jobs.ScanJobs(ctx, q.name, req, q.bounded(q.info, "the first %d jobs", func(job *jsapi.JobInfo) bool {
		hasOtherState := len(c.State) > 0 && !c.wantsJob(job)
		return hasOtherState || !c.Match.Selects(job, now) || visit(job)
	}))
}
