package console

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxChildPages is how many pages of a batch are searched for its children in one state.
	maxChildPages = 10
	// maxAncestors is how many of a job's nearest ancestors are shown.
	maxAncestors = 16
	// viewPending selects the jobs that are blocked, waiting, delayed or ready.
	viewPending jsapi.JobView = "pending"
)

// childPage has some members of a batch. If it cannot have all, it prefers those that need attention.
type childPage struct {
	// Batch is nil if the queue has forgotten it.
	Batch *jsapi.BatchInfo `json:"batch,omitempty"`
	Jobs  []preview        `json:"jobs"`
	// More is set if a higher limit may return more jobs.
	More bool `json:"more"`
}

// childSearch is a list of a batch's members, of which at most count match.
type childSearch struct {
	request jsapi.JobListRequest
	count   uint64
}

// childSearches returns the lists that fill a page of limit children, the most urgent first.
func childSearches(batch *jsapi.BatchInfo, limit uint64) []childSearch {
	all := childSearch{count: batch.Done + batch.Failed + batch.Pending}
	if all.count <= limit {
		return []childSearch{all}
	}
	return []childSearch{
		{jsapi.JobListRequest{State: jsapi.JobDead}, batch.Failed},
		{jsapi.JobListRequest{View: jsapi.JobViewRetrying}, batch.Pending},
		{jsapi.JobListRequest{State: jsapi.JobRunning}, batch.Pending},
		{jsapi.JobListRequest{View: viewPending}, batch.Pending},
		{jsapi.JobListRequest{State: jsapi.JobCancelled}, batch.Failed},
		all,
	}
}

func (a *api) listChildren(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	limit, limitErr := parseNumber(q, "limit")
	if err := cmp.Or(targetErr, limitErr); err != nil {
		return nil, err
	}
	limit = min(cmp.Or(limit, pageMessages), jsapi.MaxJobListLimit)
	ref := jsapi.JobRef{Batch: q.Get("batch"), Tenant: q.Get("tenant")}
	batch, err := a.client(t.Account).RequestBatch(ctx, jsapi.VerbJobInfo, t.Stream, ref)
	page := childPage{Batch: batch, Jobs: []preview{}}
	if err != nil {
		return page, ignoreNotFound(err)
	}
	for _, s := range childSearches(batch, limit) {
		s.request.Batch, s.request.Tenant = ref.Batch, ref.Tenant
		s.request.Limit = int(limit)
		if err := a.addChildren(ctx, t, s, &page); err != nil {
			return nil, err
		}
	}
	page.More = len(page.Jobs) == int(limit) && limit < batch.Done+batch.Failed+batch.Pending
	return page, nil
}

// addChildren adds the jobs of a search that the page lacks, until the page has as many as the search's limit.
func (a *api) addChildren(ctx context.Context, t target, s childSearch, page *childPage) error {
	for pages, found := 0, uint64(0); pages < maxChildPages && found < s.count && len(page.Jobs) < s.request.Limit; pages++ {
		list, err := a.client(t.Account).ListJobs(ctx, t.Stream, s.request)
		if err != nil {
			return ignoreNotFound(err) // the batch has just been forgotten
		}
		for i := range list.Jobs {
			listed := func(p preview) bool { return p.Seq == list.Jobs[i].Seq }
			if len(page.Jobs) < s.request.Limit && !slices.ContainsFunc(page.Jobs, listed) {
				page.Jobs = append(page.Jobs, *newListedJob(&list.Jobs[i]))
			}
		}
		if list.Next == 0 {
			break
		}
		found += uint64(len(list.Jobs))
		s.request.From = list.Next
	}
	return nil
}

// relatives are the jobs that a job names by their sequences, each after its redrives. Unknown ones are left out.
type relatives struct {
	// Ancestors ends with the parent.
	Ancestors []*preview `json:"ancestors"`
	Failure   *preview   `json:"failure,omitempty"`
	FailureOf *preview   `json:"failure_of,omitempty"`
}

func (a *api) findRelatives(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	parent, parentErr := parseNumber(q, "parent")
	failure, failureErr := parseNumber(q, "failure")
	failureOf, failureOfErr := parseNumber(q, "failure_of")
	err := cmp.Or(targetErr, parentErr, failureErr, failureOfErr)
	findLatest := func(seq uint64) *preview {
		if seq == 0 || err != nil {
			return nil
		}
		var info *jsapi.JobInfo
		info, err = a.findJob(ctx, t, jsapi.JobRef{Seq: seq, Follow: true})
		if err == nil && info == nil {
			info, err = a.client(t.Account).FindDeadWorkflow(ctx, t.Stream, seq)
		}
		if info == nil {
			return nil
		}
		return newListedJob(info)
	}
	found := relatives{Ancestors: []*preview{}, Failure: findLatest(failure), FailureOf: findLatest(failureOf)}
	for p := findLatest(parent); p != nil && len(found.Ancestors) < maxAncestors; p = findLatest(p.Job.Parent) {
		found.Ancestors = slices.Insert(found.Ancestors, 0, p)
	}
	return found, err
}

func ignoreNotFound(err error) error {
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		return nil
	}
	return err
}
