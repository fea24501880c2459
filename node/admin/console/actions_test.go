package console

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestCancelIncludesChildrenOnlyOnRequestAndCountsThoseItLeaves(t *testing.T) {
	t.Parallel()
	f := &fakeBackend{request: func(body []byte) (any, error) {
		reply := jsapi.JobInfo{State: jsapi.JobCancelled, UnfinishedChildren: 3}
		if strings.Contains(string(body), `"children":true`) {
			reply.UnfinishedChildren = 0
		}
		return reply, nil
	}}
	for route, fields := range map[string]string{"cancel-job": `"seq":"1"`, "matches": `"action":"cancel","seqs":[1]`} {
		for member, want := range map[string]uint64{"": 3, `,"children":false`: 3, `,"children":true`: 0} {
			done := ask[outcome](t, f, http.MethodPost, route, `{"account":"A","stream":"Q",`+fields+member+"}")
			if done.UnfinishedChildren != want {
				t.Errorf("%s with %q: %+v, want %d unfinished children", route, member, done, want)
			}
		}
	}
	got := ask[map[string]string](t, f, http.MethodPost, "run", `{"account":"A","stream":"Q","seq":"1","children":true}`)
	if !strings.Contains(got["error"], "take children") {
		t.Errorf("run with children: %v", got)
	}
}

func TestRedriveOfASelectionKeepsTheWarningsThatStillApply(t *testing.T) {
	t.Parallel()
	f := &fakeBackend{request: func(body []byte) (any, error) {
		var request jsapi.RedriveRequest
		err := json.Unmarshal(body, &request)
		reply := jsapi.RedriveResponse{Already: request.Relatives == nil} // the server brings relatives by default
		if request.Seq == 1 {
			reply.Warnings = []jsapi.RedriveWarning{{Text: "parent", Letter: 2}, {Text: "grandparent", Letter: 3}}
		}
		return reply, err
	}}
	done := ask[outcome](t, f, http.MethodPost, "redrive", `{"account":"A","stream":"Q","seqs":[1,2]}`)
	if done.Already != 2 || !slices.Equal(done.Warnings, []warning{{"grandparent", 3}}) {
		t.Errorf("outcome: %+v", done)
	}
}

func TestRetryOfASelectionDoesNotCountAChildThatItsParentBringsBack(t *testing.T) {
	t.Parallel()
	var parentMoved bool
	f := &fakeBackend{request: func(body []byte) (any, error) {
		var request jsapi.RedriveRequest
		switch err := json.Unmarshal(body, &request); {
		case request.Seq == 2 && request.RetryFailed:
			parentMoved = true
			return jsapi.RedriveResponse{Redriven: 2, Relatives: 1}, err
		case parentMoved:
			return jsapi.RedriveResponse{Already: true}, err
		}
		return jsapi.RedriveResponse{Skipped: 1, SkippedFor: jsapi.RedriveSkips{Handled: 1}}, nil
	}}
	done := ask[outcome](t, f, http.MethodPost, "redrive", `{"account":"A","stream":"Q","seqs":[1,2],"retry_failed":true}`)
	if done.Redriven != 2 || done.Already != 1 || done.Skipped != 0 {
		t.Errorf("outcome: %+v", done)
	}
}
