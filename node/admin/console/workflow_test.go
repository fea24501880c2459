package console

import (
	"encoding/json"
	"net/http"
	"strconv"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestWorkflowIsFollowedInBothDirectionsUpToItsBound(t *testing.T) {
	t.Parallel()
	// Job n is the member of batch n, and waits for batch n-1. Batch 1 is forgotten.
	link := func(n int) jsapi.JobInfo {
		return jsapi.JobInfo{Seq: uint64(n), Batches: []string{strconv.Itoa(n)}, After: []string{strconv.Itoa(n - 1)}}
	}
	f := &fakeBackend{request: func(body []byte) (any, error) {
		var req jsapi.JobListRequest
		err := json.Unmarshal(body, &req)
		n, _ := strconv.Atoi(req.Batch + req.After)
		switch {
		case n <= 1 || req.Tenant != "acme":
			return jsapi.Response{Error: jsapi.NewError(jsapi.CodeNoMessageFound)}, err
		case req.Limit == 0:
			return jsapi.BatchInfoResponse{BatchInfo: &jsapi.BatchInfo{Batch: req.Batch}}, err
		case req.After != "":
			n++
		}
		return jsapi.JobListResponse{Jobs: []jsapi.JobInfo{link(n)}}, err
	}}
	w := ask[workflow](t, f, http.MethodGet, "workflow?account=A&stream=Q&batch=5&tenant=acme", "")
	if len(w.Batches) != maxFlowBatches-1 || w.Batches[0].Batch != "5" || w.Jobs[0].Seq != 2 || !w.Partial {
		t.Errorf("workflow: %+v", w)
	}
	w = ask[workflow](t, f, http.MethodGet, "workflow?account=A&stream=Q&batch=5", "")
	if w.Batches == nil || len(w.Batches) > 0 {
		t.Errorf("without its tenant: %+v", w)
	}
}

func TestDeadJobsOfALargeBatchAreSearchedUpToABound(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		failed, pages uint64
		jobs          int
		moreDead      bool
	}{{0, 3, 1, false}, {2, 3, 3, false}, {99, 100, 1 + maxFlowDeadPages, true}} {
		// Each page of members has one job of the requested state.
		f := &fakeBackend{request: func(body []byte) (any, error) {
			var req jsapi.JobListRequest
			err := json.Unmarshal(body, &req)
			switch {
			case req.Limit == 0:
				return jsapi.BatchInfoResponse{BatchInfo: &jsapi.BatchInfo{Batch: req.Batch, Failed: tt.failed}}, err
			case req.After != "":
				return jsapi.JobListResponse{}, err
			}
			job := jsapi.JobInfo{Seq: req.From + 1, State: req.State}
			return jsapi.JobListResponse{Jobs: []jsapi.JobInfo{job}, Next: job.Seq % tt.pages}, err
		}}
		w := ask[workflow](t, f, http.MethodGet, "workflow?account=A&stream=Q&batch=b", "")
		if len(w.Jobs) != tt.jobs || w.MoreDead != tt.moreDead || !w.Partial || (tt.jobs > 1 && w.Jobs[1].State != jsapi.JobDead) {
			t.Errorf("%+v: %+v", tt, w)
		}
	}
}
