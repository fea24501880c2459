package console

import (
	"net/http"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestSeriesAddsUpTheJobQueuesOfASearch(t *testing.T) {
	t.Parallel()
	point := jsapi.JobStatsPoint{
		Time: time.Unix(600, 0), Rejected: 1, Depth: jsapi.JobCounts{Ready: 2, Delayed: 3},
		JobActivity: jsapi.JobActivity{Done: 4, Run: jsapi.JobPercentiles{P95: 2 * time.Second}},
	}
	f := &fakeBackend{request: func([]byte) (any, error) {
		return jsapi.JobStatsResponse{Step: 5 * time.Minute, Series: []jsapi.JobStatsPoint{{Time: time.Unix(300, 0)}, point}}, nil
	}}
	for _, name := range []string{"MAIL_1", "MAIL_2", "OTHER"} {
		f.add("A", name, 0, map[string]string{jsapi.MetaJobs: "true"})
	}
	f.add("A", "MAIL_LOG", 0, nil)
	want := series{Step: 300, Slots: []slot{{Time: 300}, {Time: 600, Messages: 10, Done: 8, Rejected: 2, Run: 2}}}
	if diff := cmp.Diff(want, ask[series](t, f, http.MethodGet, "series?search=mail", "")); diff != "" {
		t.Error(diff)
	}
}
