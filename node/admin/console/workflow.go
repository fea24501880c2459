package console

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The bounds of a workflow: its batches, the members and the waiters that are read of each, and the further pages that
// are searched for dead jobs in all batches together.
const (
	maxFlowBatches   = 32
	maxFlowJobs      = 50
	maxFlowDeadPages = 10
)

// workflow is a batch with the batches and jobs that are connected to it through members and waiters, nearest first.
type workflow struct {
	// Batches begins with the requested one. It is empty if that is unknown.
	Batches []jsapi.BatchInfo `json:"batches"`
	Jobs    []flowJob         `json:"jobs"`
	// Partial is set if a bound left out batches or jobs.
	Partial bool `json:"partial"`
	// MoreDead is set if those may include dead members or waiters of a failed batch.
	MoreDead bool `json:"more_dead"`
}

// flowJob is a node of a workflow. It waits, or has waited, for the batches in After.
type flowJob struct {
	Seq     uint64         `json:"seq,string"`
	DeadSeq uint64         `json:"dead_seq,string,omitempty"`
	ID      string         `json:"id,omitempty"`
	Subject string         `json:"subject"`
	State   jsapi.JobState `json:"state"`
	Reason  string         `json:"reason,omitempty"`
	ByHand  string         `json:"by_hand,omitempty"`
	Batches []string       `json:"batches,omitempty"`
	After   []string       `json:"after,omitempty"`
}

// flowWalk collects a workflow.
type flowWalk struct {
	workflow
	target
	tenant    string
	names     []string // of the batches, in the order of their discovery
	jobs      map[uint64]flowJob
	deadPages int
}

func (a *api) getWorkflow(ctx context.Context, q url.Values) (any, error) {
	t, err := targetOf(q)
	w := &flowWalk{target: t, tenant: q.Get("tenant"), names: []string{q.Get("batch")}, jobs: map[uint64]flowJob{}}
	w.Batches = []jsapi.BatchInfo{}
	for i := 0; i < len(w.names) && err == nil; i++ {
		err = a.visitBatch(ctx, w, w.names[i])
	}
	if err != nil {
		return nil, err
	}
	w.Jobs = latestJobs(w.jobs)
	return w.workflow, nil
}

// visitBatch adds a batch with its first members and waiters, unless the queue has forgotten it.
func (a *api) visitBatch(ctx context.Context, w *flowWalk, name string) error {
	ref := jsapi.JobRef{Batch: name, Tenant: w.tenant}
	batch, err := a.client(w.Account).RequestBatch(ctx, jsapi.VerbJobInfo, w.Stream, ref)
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		return nil
	}
	if err != nil {
		return err
	}
	w.Batches = append(w.Batches, *batch)
	for _, request := range []jsapi.JobListRequest{{Batch: name}, {After: name}} {
		request.Tenant, request.Limit = w.tenant, maxFlowJobs
		request.From, err = a.addPage(ctx, w, request)
		if err != nil {
			return err
		}
		w.Partial = w.Partial || request.From != 0
		if batch.Failed == 0 {
			continue
		}
		if err := a.addDead(ctx, w, request); err != nil {
			return err
		}
	}
	return nil
}

// addDead adds the dead jobs in the rest of a list, so that a failure in a large batch is shown and can be redriven.
func (a *api) addDead(ctx context.Context, w *flowWalk, rest jsapi.JobListRequest) (err error) {
	rest.State, rest.Limit = jsapi.JobDead, jsapi.MaxJobListLimit
	for ; rest.From != 0 && w.deadPages < maxFlowDeadPages; w.deadPages++ {
		rest.From, err = a.addPage(ctx, w, rest)
		if err != nil {
			return err
		}
	}
	w.MoreDead = w.MoreDead || rest.From != 0
	return nil
}

// addPage adds the jobs of one page of a list, and returns where the list continues.
func (a *api) addPage(ctx context.Context, w *flowWalk, request jsapi.JobListRequest) (next uint64, err error) {
	page, err := a.client(w.Account).ListJobs(ctx, w.Stream, request)
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) { // the batch has just been forgotten
		return 0, nil
	}
	for i := range page.Jobs {
		w.add(&page.Jobs[i])
	}
	return page.Next, err
}

func (w *flowWalk) add(info *jsapi.JobInfo) {
	j := flowJob{
		Seq: info.Seq, DeadSeq: info.DeadSeq, ID: cmp.Or(info.ID, info.MsgID), Subject: clip(info.Subject),
		State: info.State, Reason: info.Reason, Batches: info.Batches, After: slices.Concat(info.After, info.Steps),
		ByHand: info.ByHand,
	}
	w.jobs[j.Seq] = j
	for _, name := range slices.Concat(j.After, j.Batches) {
		switch {
		case slices.Contains(w.names, name):
		case len(w.names) < maxFlowBatches:
			w.names = append(w.names, name)
		default:
			w.Partial, w.MoreDead = true, true
		}
	}
}

// latestJobs returns the jobs by sequence, without the dead ones that a redrive has stored again under the same ID.
func latestJobs(bySeq map[uint64]flowJob) []flowJob {
	all, latest := make([]flowJob, 0, len(bySeq)), map[string]uint64{}
	for _, seq := range slices.Sorted(maps.Keys(bySeq)) {
		all, latest[bySeq[seq].ID] = append(all, bySeq[seq]), seq
	}
	return slices.DeleteFunc(all, func(j flowJob) bool {
		return j.State == jsapi.JobDead && j.ID != "" && latest[j.ID] != j.Seq
	})
}
