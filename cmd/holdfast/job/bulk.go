package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// bulkResult is the result of run --all and cancel --all.
type bulkResult struct {
	Matched uint64 `json:"matched"`
	Changed uint64 `json:"changed"`
	Skipped uint64 `json:"skipped"`
	// Why is the server's reason for the first skipped job.
	Why string `json:"why,omitempty"`
	// UnfinishedChildren counts the children of the cancelled jobs that stay in the queue.
	UnfinishedChildren uint64 `json:"unfinished_children,omitempty"`
	// Alive are the jobs that stay in the queue, because they did not match at the moment of the change.
	Alive []uint64 `json:"alive,omitempty"`

	repeated bool // a request was sent twice
}

// check rejects the flags that would be ignored. conflicts is true if the command has a job, or an option for one.
func (b *bulkFlags) check(lookup *lookupFlags, conflicts bool) error {
	switch {
	case b.In != nil && b.Search == "":
		return errors.New("--in needs --search")
	case !b.All && !reflect.ValueOf(*b).IsZero():
		return errors.New("--state, --filter, --key, --search, --dry-run and --force need --all")
	case b.All && (conflicts || *lookup != lookupFlags{Tenant: lookup.Tenant}):
		return errors.New("--all takes no job, and only --state, --filter, --tenant, --key, --search, --dry-run and --force")
	}
	return natsclient.CheckFilter(string(b.Filter))
}

func (b *bulkFlags) request(tenant natsclient.Value) jsapi.JobSearchRequest {
	req := jsapi.JobSearchRequest{Text: string(b.Search)}
	req.Filter, req.Tenant, req.Key = string(b.Filter), string(tenant), string(b.Key)
	if b.State != nil && *b.State == retrying {
		req.View = jsapi.JobViewRetrying
	} else if b.State != nil {
		req.State = jsapi.JobState(*b.State)
	}
	return req
}

// changeAll counts the selected jobs, asks, and then runs or cancels exactly those.
func (b *bulkFlags) changeAll(ctx context.Context, q *queue, req jsapi.JobBulkRequest, tenant natsclient.Value) error {
	repeated, search, action := q.WaitForLeaders(), b.request(tenant), req.Action
	req.State, req.View = search.State, search.View
	req.In = b.In
	seqs, err := q.selectJobs(ctx, search, &req)
	if err != nil {
		return err
	}
	result := &bulkResult{Matched: uint64(len(seqs))}
	plan := fmt.Sprintf("%s %s of %s", action, natsclient.Count(result.Matched, "job"), q.name)
	if action == "cancel" && (b.DryRun || !b.Force) {
		effects, err := q.DescribeCancel(ctx, q.name, jsapi.JobBulkRequest{Seqs: seqs, Children: req.Children})
		if err != nil {
			return err
		}
		plan += effects
	}
	if req.Wait != "" {
		plan += fmt.Sprintf(", if they wait at %q, which then ends or times out", req.Wait)
	}
	switch {
	case len(seqs) == 0:
		return q.Print(result, func(w io.Writer) { natsclient.Line(w, "No jobs match.") })
	case b.DryRun:
		return q.Print(result, func(w io.Writer) { natsclient.Line(w, "This would %s.", plan) })
	case !b.Force:
		if err := q.Confirm(ctx, plan); err != nil {
			return err
		}
	}
	if err := q.changeSelected(ctx, req, seqs, result); err != nil {
		return err
	}
	result.repeated = repeated.Load()
	return q.reportBulk(ctx, search, &req, result)
}

// reportBulk prints the result. After a cancel of retrying jobs, that includes those whose retry was due or running.
func (q *queue) reportBulk(
	ctx context.Context, search jsapi.JobSearchRequest, req *jsapi.JobBulkRequest, result *bulkResult,
) (err error) {
	if req.Action == "cancel" && search.View == jsapi.JobViewRetrying {
		search.View = jsapi.JobViewFailing
		result.Alive, err = q.selectJobs(ctx, search, req)
	}
	if result.Skipped > 0 {
		skipped := natsclient.Count(result.Skipped, "job")
		err = explainWaitFlag(fmt.Errorf("skipped %s; the first because %s", skipped, result.Why))
	}
	return cmp.Or(q.Print(result, func(w io.Writer) { result.describe(w, pastTense(req)) }), err)
}

func pastTense(req *jsapi.JobBulkRequest) string {
	if req.Action == "cancel" {
		return "Cancelled"
	}
	return "Rescheduled"
}

// changeSelected sends the request for each page of seqs, and adds the replies to result.
func (q *queue) changeSelected(ctx context.Context, req jsapi.JobBulkRequest, seqs []uint64, result *bulkResult) error {
	if req.Action == "cancel" { // so that no selected job is released by the end of an earlier one
		slices.Reverse(seqs)
	}
	reported := time.Now()
	for page := range slices.Chunk(seqs, jsapi.MaxJobListScan) {
		if time.Since(reported) > time.Second {
			natsclient.Line(q.Stderr, "%s %d of %d so far.", pastTense(&req), result.Changed, result.Matched)
			reported = time.Now()
		}
		req.Seqs = page
		reply, err := q.Jobs.ChangeJobs(ctx, q.name, req)
		if err != nil {
			return fmt.Errorf("stopped after at least %d of %d jobs: %w", result.Changed, result.Matched, err)
		}
		result.Changed, result.Skipped = result.Changed+reply.Changed, result.Skipped+reply.Skipped
		result.Why = cmp.Or(result.Why, reply.Why)
		result.UnfinishedChildren += reply.UnfinishedChildren
		result.Alive = append(result.Alive, reply.Unmatched...)
	}
	return nil
}

func (r *bulkResult) describe(w io.Writer, done string) {
	natsclient.Line(w, "%s %s.", done, natsclient.Count(r.Changed, "job"))
	if others := r.Matched - r.Changed - r.Skipped; others > 0 && r.repeated {
		natsclient.Line(w, "%d more had changed already, probably by a request whose reply was lost.", others)
	} else if others > 0 {
		natsclient.Line(w, "%d more had changed already.", others)
	}
	if len(r.Alive) > 0 {
		natsclient.Line(w, "Still in the queue, because they did not match at that moment: %s. Repeat the command for them.",
			listSeqs(r.Alive))
	}
}
