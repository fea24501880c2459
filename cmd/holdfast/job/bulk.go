package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// bulkResult is the result of run --all and cancel --all.
type bulkResult struct {
	natsclient.Removed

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
	b.All = b.All || b.Labels != ""
	switch err := b.Scope.Check(b.Labels, lookup.Tenant); {
	case err != nil:
		return err
	case b.In != nil && b.Search == "":
		return errors.New("--in needs --search")
	case !b.All && !reflect.ValueOf(*b).IsZero():
		return errors.New("--state, --filter, --key, --search, --dry-run and --force need --all")
	case b.All && (conflicts || *lookup != lookupFlags{Tenant: lookup.Tenant}):
		return errors.New("--all takes no job, and only --state, --filter, --tenant, --key, --label, --search, " +
			"--dry-run and --force")
	}
	return natsclient.CheckFilter(string(b.Filter))
}

func (b *bulkFlags) request(tenant natsclient.Value) jsapi.JobSearchRequest {
	req := jsapi.JobSearchRequest{Text: string(b.Search)}
	req.Filter, req.Tenant, req.Key = string(b.Filter), string(tenant), string(b.Key)
	req.Labels, req.AllTenants = jsapi.Labels(b.Labels), b.Scope.AllTenants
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
	seqs, err := b.selectAll(ctx, q, search, &req)
	if err != nil {
		return natsclient.ExplainTenantScope(err)
	}
	req.Seqs = seqs
	result := &bulkResult{Matched: uint64(len(seqs))}
	plan := fmt.Sprintf("%s %s of %s", action, natsclient.Count(result.Matched, "job"), q.name)
	if action == "cancel" && (b.DryRun || !b.Force) {
		effects, err := q.DescribeRemoval(ctx, q.name, &req)
		if err != nil {
			return err
		}
		plan += effects
	}
	if req.Wait != "" {
		plan += fmt.Sprintf(", if they wait at %q, which then ends or times out", req.Wait)
	}
	switch {
	case len(seqs) == 0 && (action == "run" || b.DryRun): // a cancel still limits the undo of earlier removals
		return q.Print(result, func(w io.Writer) { natsclient.Line(w, "No jobs match.") })
	case b.DryRun:
		return q.Print(result, func(w io.Writer) { natsclient.Line(w, "This would %s.", plan) })
	case !b.Force && len(seqs) > 0:
		if err := q.ConfirmBulk(ctx, plan, &req); err != nil {
			return err
		}
	}
	if err := q.changeSelected(ctx, req, result); err != nil {
		return err
	}
	result.repeated = repeated.Load()
	return q.reportBulk(ctx, search, &req, result)
}

// selectAll returns the selected jobs, and with --everything also the schedules.
func (b *bulkFlags) selectAll(
	ctx context.Context, q *queue, search jsapi.JobSearchRequest, req *jsapi.JobBulkRequest,
) ([]uint64, error) {
	seqs, err := q.selectJobs(ctx, search, req)
	if err != nil || req.Removal == nil || !req.Removal.Everything || b.State != nil || search.Text != "" {
		return seqs, err
	}
	search.State = jsapi.JobSchedule
	schedules, err := q.Jobs.SearchAll(ctx, q.name, search)
	return slices.Sorted(slices.Values(append(seqs, schedules...))), err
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

// changeSelected sends the request in pages, and adds the replies to result.
func (q *queue) changeSelected(ctx context.Context, req jsapi.JobBulkRequest, result *bulkResult) error {
	if req.Action == jsapi.BulkCancel {
		reply, removed, err := q.RemoveJobs(ctx, q.name, &req)
		result.Changed, result.Removed = reply.Changed, removed
		result.UnfinishedChildren, result.Alive = reply.UnfinishedChildren, reply.Unmatched
		return err
	}
	progress := q.Progress("Rescheduled %d of " + strconv.Itoa(len(req.Seqs)) + " so far.")
	for page := range slices.Chunk(req.Seqs, jsapi.MaxJobListScan) {
		progress(result.Changed)
		req.Seqs = page
		reply, err := q.Jobs.ChangeJobs(ctx, q.name, req)
		if err != nil {
			return fmt.Errorf("stopped after at least %d of %d jobs: %w", result.Changed, result.Matched, err)
		}
		result.Changed, result.Skipped = result.Changed+reply.Changed, result.Skipped+reply.Skipped
		result.Why = cmp.Or(result.Why, reply.Why)
		result.Alive = append(result.Alive, reply.Unmatched...)
	}
	return nil
}

func (r *bulkResult) describe(w io.Writer, done string) {
	if r.Matched+r.Changed == 0 && len(r.Alive) == 0 {
		natsclient.Line(w, "No jobs match.")
		return
	}
	natsclient.Line(w, "%s %s.", done, natsclient.Count(r.Changed, "job"))
	defer r.Describe(w, r.Changed)
	if others := r.Matched - min(r.Matched, r.Changed+r.Skipped+r.FailureJobs); others > 0 && r.repeated {
		natsclient.Line(w, "%d more had changed already, probably by a request whose reply was lost.", others)
	} else if others > 0 {
		natsclient.Line(w, "%d more had changed already.", others)
	}
	if len(r.Alive) > 0 {
		natsclient.Line(w, "Still in the queue, because they did not match at that moment: %s. Repeat the command for them.",
			listSeqs(r.Alive))
	}
}
