package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// listBackend replies to JOB.LIST for the queue "ACCOUNT NAME", and counts the requests by their view.
type listBackend struct {
	fakeBackend
	reply func(queue string, request jsapi.JobListRequest) any

	mu    sync.Mutex
	views map[jsapi.JobView]int
}

func (b *listBackend) Request(_ context.Context, account, subject string, body []byte) ([]byte, error) {
	var request jsapi.JobListRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.views[request.View]++
	return json.Marshal(b.reply(account+" "+strings.TrimPrefix(subject, "JOB.LIST."), request))
}

// newListBackend has 1,000 job queues in two accounts, of which every tenth has a job, and a plain stream.
func newListBackend(reply func(queue string, request jsapi.JobListRequest) any) *listBackend {
	b := &listBackend{reply: reply, views: make(map[jsapi.JobView]int)}
	for i := range 1000 {
		stored := uint64(0)
		if i%10 == 0 {
			stored = 1
		}
		b.add([]string{"A", "B"}[i/500], fmt.Sprint("Q", i%500), stored, map[string]string{jsapi.MetaJobs: "true"})
	}
	b.add("A", "PLAIN", 5, nil)
	return b
}

// findAll returns the matches of a search as text, with its last part. It continues while more returns true.
func findAll(t *testing.T, b Backend, more func(idMatches) bool) (found []string, last idMatches) {
	t.Helper()
	for {
		w := serve(t.Context(), b, http.MethodGet, "find?id=order-7&from="+url.QueryEscape(last.Next), "")
		last = idMatches{}
		if err := json.Unmarshal(w.Body.Bytes(), &last); err != nil || w.Code != http.StatusOK {
			t.Fatalf("%d %s: %v", w.Code, w.Body, err)
		}
		for _, m := range last.Matches {
			found = append(found, fmt.Sprint(m.Account, " ", m.Stream, " ", m.Seq))
		}
		if last.Next == "" || !more(last) {
			return found, last
		}
	}
}

func TestFindAsksOnlyTheIndexesOfQueuesWithJobs(t *testing.T) {
	t.Parallel()
	b := newListBackend(func(queue string, _ jsapi.JobListRequest) any {
		if queue == "B Q490" {
			return jsapi.JobListResponse{Jobs: []jsapi.JobInfo{{Seq: 3}}}
		}
		return jsapi.JobListResponse{}
	})
	found, last := findAll(t, b, func(part idMatches) bool { return !part.Indexed })
	if !slices.Equal(found, []string{"B Q490 3"}) || last.Queues != 1000 || len(b.views) != 1 || b.views[jsapi.JobViewID] != 100 {
		t.Errorf("found %v in %d queues, with the requests %v", found, last.Queues, b.views)
	}
}

func TestFindContinuesAScanAndReportsAQueueThatFails(t *testing.T) {
	t.Parallel()
	b := newListBackend(func(queue string, request jsapi.JobListRequest) any {
		switch {
		case request.View != "" || queue != "A Q20":
			return jsapi.JobListResponse{}
		case request.From < 2:
			return jsapi.JobListResponse{Jobs: []jsapi.JobInfo{{Seq: request.From + 1}}, Next: request.From + 1}
		}
		return jsapi.Response{Error: jsapi.NewError(jsapi.CodeClusterNotAvail)}
	})
	var problems string
	found, last := findAll(t, b, func(part idMatches) bool {
		problems += part.Problem
		return true
	})
	if !slices.Equal(found, []string{"A Q20 1", "A Q20 2"}) || !strings.HasPrefix(problems+last.Problem, "queue Q20: ") {
		t.Errorf("found %v, with the problem %q", found, problems+last.Problem)
	}
	for _, query := range []string{"", "id=a&from=7", "id=" + strings.Repeat("x", maxIDBytes+1)} {
		if w := serve(t.Context(), b, http.MethodGet, "find?"+query, ""); w.Code != http.StatusBadRequest {
			t.Errorf("%.20q: %d %s", query, w.Code, w.Body)
		}
	}
}

func TestChildrenThatNeedAttentionComeFirst(t *testing.T) {
	t.Parallel()
	states := map[uint64]jsapi.JobState{640: jsapi.JobDead, 900: jsapi.JobDelayed, 977: jsapi.JobRunning}
	b := newListBackend(func(_ string, request jsapi.JobListRequest) any {
		if request.Limit == 0 {
			return jsapi.BatchInfoResponse{BatchInfo: &jsapi.BatchInfo{Done: 997, Failed: 1, Pending: 2}}
		}
		var page jsapi.JobListResponse
		for seq := max(request.From, 1); seq <= 1000 && page.Next == 0; seq++ {
			unconditional := request.State == "" && request.View == ""
			hasState := request.State != "" && request.State == states[seq]
			if unconditional || hasState || (request.View == viewPending && seq == 900) {
				page.Jobs = append(page.Jobs, jsapi.JobInfo{Seq: seq})
			}
			if len(page.Jobs) == request.Limit || seq%300 == 0 {
				page.Next = seq + 1
			}
		}
		return page
	})
	var page childPage
	err := json.Unmarshal(serve(t.Context(), b, http.MethodGet, "children?account=A&stream=Q&batch=b&limit=5", "").Body.Bytes(), &page)
	var seqs []uint64
	for _, p := range page.Jobs {
		seqs = append(seqs, p.Seq)
	}
	if err != nil || !slices.Equal(seqs, []uint64{640, 977, 900, 1, 2}) || !page.More {
		t.Errorf("children %v, more: %v, error: %v", seqs, page.More, err)
	}
}
