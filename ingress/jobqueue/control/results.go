package control

import (
	"encoding/base64"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func (q *Queue) getResults(call *api.Call) *jsapi.Error {
	o := &resultsOp{queue: q, call: call}
	if err := jsapi.DecodeStrict(call.Body, &o.req); err != nil {
		return err
	}
	if err := q.checkBatch(`"batch"`, o.req.Batch); err != nil {
		return err
	}
	return q.submitRead(o, call)
}

// resultsOp is JOB.RESULTS.
type resultsOp struct {
	plan.OpBase
	queue *Queue
	call  *api.Call
	req   jsapi.JobResultsRequest
	// Results of Plan.
	page jsapi.JobResultsResponse
	err  *jsapi.Error
}

// Plan implements plan.Op.
func (o *resultsOp) Plan(*plan.Planner) uint64 {
	q, name := o.queue, jobs.BatchName(o.req.Tenant, o.req.Batch)
	_, o.err = q.findBatch(o.req.Tenant, o.req.Batch)
	switch {
	case o.err != nil:
	case !q.env.Batches.HasResults(name):
		o.err = jsapi.WithText(jsapi.CodeNoMessageFound, fmt.Sprintf("batch %q keeps no results: its members had no %s, "+
			"or the jobs that waited for it have ended", o.req.Batch, jsapi.HdrJobPosition))
	default:
		o.page = q.ResultsPage(name, o.req.From, replySpace(o.call))
		o.page.Response = jsapi.NewResponse(o.call.Req.Verb)
	}
	return q.stream.DependsOn()
}

// Upper bounds of the JSON around a page and around one result, and of the bytes for one byte of a text.
const (
	pageOverhead   = 512
	resultOverhead = 160
	escapedByte    = len(`\u0000`)
)

// replySpace returns how many bytes the results in a reply may take.
func replySpace(call *api.Call) int {
	if call.Limit != nil {
		if limit, _ := call.Limit(); limit > 0 {
			return min(plan.StepBytes, limit-pageOverhead)
		}
	}
	return plan.StepBytes
}

// ResultsPage returns the results of a batch, from a position on, that fit in room bytes. The batch must keep results.
// The first result is always included, so that a result which can never fit causes the error that names the limit.
func (q *Queue) ResultsPage(name jobs.Name, from uint64, room int) jsapi.JobResultsResponse {
	page := jsapi.JobResultsResponse{Pending: q.env.Batches.Info(name).Pending, Results: []jsapi.JobResult{}}
	visited := 0
	for r := range q.env.Batches.Results(name, from) {
		if r.State != "" {
			texts := len(r.Error) + len(r.ErrorFields)
			room -= resultOverhead + base64.StdEncoding.EncodedLen(len(r.Result)) + escapedByte*texts
		}
		visited++
		pageFull := room < 0 && len(page.Results) > 0
		if visited > jsapi.MaxJobListScan || pageFull {
			page.Next = r.Position
			break
		}
		if r.State != "" {
			page.Results = append(page.Results, r)
		}
	}
	return page
}

// Done implements plan.Op.
func (o *resultsOp) Done(*plan.Planner) {
	if o.err != nil {
		o.call.Error(o.err)
		return
	}
	if unset.IsOldRequest(o.call.Body) {
		for i := range o.page.Results {
			o.page.Results[i].Result = unset.Omit(o.page.Results[i].Result)
		}
	}
	o.call.Answer(o.page)
}

// Fail implements plan.Op.
func (o *resultsOp) Fail(bool) { o.call.Abandon() }
