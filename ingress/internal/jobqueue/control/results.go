package control

import (
	"encoding/base64"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func (q *Queue) results(ac *api.Call) *jsapi.Error {
	o := &resultsOp{q: q, ac: ac}
	if err := jsapi.DecodeStrict(ac.Body, &o.req); err != nil {
		return err
	}
	if err := q.checkBatch(`"batch"`, o.req.Batch); err != nil {
		return err
	}
	return q.submitRead(o, ac)
}

// resultsOp is JOB.RESULTS.
type resultsOp struct {
	plan.OpBase
	q   *Queue
	ac  *api.Call
	req jsapi.JobResultsRequest
	// What Plan decided.
	page jsapi.JobResultsResponse
	err  *jsapi.Error
}

// Plan implements plan.Op.
func (o *resultsOp) Plan(*plan.Planner) uint64 {
	q, name := o.q, jobs.BatchName(o.req.Tenant, o.req.Batch)
	var batch *jsapi.BatchInfo
	switch batch, o.err = q.findBatch(o.req.Tenant, o.req.Batch); {
	case o.err != nil:
	case !q.env.Batches.HasResults(name):
		o.err = jsapi.WithText(jsapi.CodeNoMessageFound, fmt.Sprintf("batch %q keeps no results: its members had no %s, "+
			"or the jobs that waited for it have ended", o.req.Batch, jsapi.HdrJobPosition))
	default:
		o.page = jsapi.JobResultsResponse{
			Response: jsapi.NewResponse(o.ac.Req.Verb), Pending: batch.Pending, Results: []jsapi.JobResult{},
		}
		o.fill(name)
	}
	return q.st.DependsOn()
}

// Upper bounds of the JSON around a page and around one result, and of the bytes for one byte of a text.
const (
	pageOverhead   = 512
	resultOverhead = 160
	escapedByte    = len(`\u0000`)
)

// replyRoom returns how many bytes the results in a reply may take.
func replyRoom(ac *api.Call) int {
	if ac.Limit != nil {
		if limit, _ := ac.Limit(); limit > 0 {
			return min(plan.StepBytes, limit-pageOverhead)
		}
	}
	return plan.StepBytes
}

// fill adds results until the reply is full. It takes the first one in any case, so that a result which can never fit gets
// the error that names the limit.
func (o *resultsOp) fill(name jobs.Name) {
	room, visited := replyRoom(o.ac), 0
	for r := range o.q.env.Batches.Results(name, o.req.From) {
		if r.State != "" {
			room -= resultOverhead + base64.StdEncoding.EncodedLen(len(r.Result)) + escapedByte*len(r.Error)
		}
		if visited++; visited > jsapi.MaxJobListScan || room < 0 && len(o.page.Results) > 0 {
			o.page.Next = r.Position
			return
		}
		if r.State != "" {
			o.page.Results = append(o.page.Results, r)
		}
	}
}

// Done implements plan.Op.
func (o *resultsOp) Done(*plan.Planner) {
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	o.ac.Answer(o.page)
}

// Fail implements plan.Op.
func (o *resultsOp) Fail(bool) { o.ac.Abandon() }
