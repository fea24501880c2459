package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func get(h http.Handler, target string) (status int, body string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, http.NoBody))
	return w.Code, w.Body.String()
}

func wantLines(t *testing.T, body string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if !strings.Contains(body, "\n"+line+"\n") {
			t.Errorf("no line %s in:\n%s", line, body)
		}
	}
}

func TestMetricsOmitConsumersBeforeStreams(t *testing.T) {
	t.Parallel()
	const perStream, perConsumer = 4, 13
	s := fakeSource(fakeLocal{1: {fakeStream("A", "X", 1)}, 2: {fakeStream("A", "Y", 2)}})
	for limit, want := range map[int]int{
		0: 0, perStream - 1: 0, 2*perStream + perConsumer - 1: 2 * perStream,
		2*perStream + perConsumer: 2*perStream + perConsumer, 1000: 2 * (perStream + perConsumer),
	} {
		_, body := get(MetricsHandler(prometheus.NewRegistry(), s, limit), "/metrics")
		if got := strings.Count(body, `{account="A"`); got != want {
			t.Errorf("limit %d: %d series, want %d", limit, got, want)
		}
		wantLines(t, body, fmt.Sprint("holdfast_metrics_omitted_series ", 2*(perStream+perConsumer)-want))
		if want >= 2*perStream {
			wantLines(t, body, `holdfast_stream_messages{account="A",stream="Y"} 7`)
		}
	}
}

func TestMetricsEscapeNamesAndExportOnlyWhatIsKnown(t *testing.T) {
	t.Parallel()
	odd, watched, counting := fakeStream("a\xff\n", `"}\`, 1), fakeStream("b", "KV", 1), fakeStream("b", "LONG", 1)
	watched.Consumers[0].Config = &jsapi.ConsumerConfig{AckPolicy: jsapi.AckNone}
	counting.Consumers[0].Counting = true
	_, body := get(MetricsHandler(prometheus.NewRegistry(), fakeSource(fakeLocal{1: {odd, watched, counting}}), 100), "/metrics")
	wantLines(t, body, `holdfast_stream_bytes{account="a�\n",stream="\"}\\"} 70`,
		`holdfast_consumer_running{account="b",consumer="W",stream="LONG"} 0`)
	for _, series := range []string{`consumer="W",stream="KV"`, `holdfast_consumer_pending{account="b"`} {
		if strings.Contains(body, series) {
			t.Errorf("%s is exported", series)
		}
	}
}

func TestMetricsCountExpiredDeliveriesAsPending(t *testing.T) {
	t.Parallel()
	s := fakeStream("A", "Q", 1)
	c := &s.Consumers[0]
	c.Holdfast, c.NumPending, c.NumAckPending, c.Due, c.Delayed = nil, 90, 10, 7, 2
	_, body := get(MetricsHandler(prometheus.NewRegistry(), fakeSource(fakeLocal{1: {s}}), 100), "/metrics")
	wantLines(t, body, `holdfast_consumer_pending{account="A",consumer="W",stream="Q"} 97`,
		`holdfast_consumer_running{account="A",consumer="W",stream="Q"} 1`)
}

func TestMetricsReportTheWaitOfTheOldestReadyJob(t *testing.T) {
	t.Parallel()
	now, waiting, idle := time.Unix(1000, 0), fakeStream("A", "Q", 1), fakeStream("A", "R", 1)
	waiting.Consumers[0].ReadySince = now.Add(-90 * time.Second)
	waiting.Consumers[0].Holds = &jsapi.Holds{Until: now, TenantCount: 2}
	waiting.Consumers[0].Limits = map[string]jsapi.LimitLoad{"sites": {Running: 3, Waiting: 40}}
	s := fakeSource(fakeLocal{1: {waiting, idle}})
	s.Now = func() time.Time { return now }
	_, body := get(MetricsHandler(prometheus.NewRegistry(), s, 100), "/metrics")
	wantLines(t, body, `holdfast_consumer_oldest_ready_age_seconds{account="A",consumer="W",stream="Q"} 90`,
		`holdfast_consumer_holds{account="A",consumer="W",stream="Q"} 3`,
		`holdfast_limit_waiting{account="A",consumer="W",limit="sites",stream="Q"} 40`,
		`holdfast_consumer_oldest_ready_age_seconds{account="A",consumer="W",stream="R"} 0`)
}

// failingLocal does not lead group 1, and cannot report group 2.
type failingLocal struct{ fakeLocal }

func (failingLocal) Report(_ context.Context, group uint32, _ engine.ReportQuery) (*engine.GroupReport, error) {
	if group == 1 {
		return nil, record.ErrNotLeader
	}
	return nil, errors.New("stuck")
}

func TestMetricsCountTheGroupsThatFail(t *testing.T) {
	t.Parallel()
	s := fakeSource(nil)
	s.Local = failingLocal{}
	_, body := get(MetricsHandler(prometheus.NewRegistry(), s, 100), "/metrics")
	wantLines(t, body, "holdfast_metrics_omitted_groups 1")
}

func fakeJsz(s *Source) http.Handler {
	return JszHandler(s, func(context.Context) *Server {
		return &Server{
			Meta: &jsapi.ClusterInfo{Leader: "n2", Replicas: []jsapi.PeerInfo{{Name: "n1"}}}, Voters: 2,
			Accounts: []Account{{Name: "B"}, {Name: "A"}, {Name: "C"}},
		}
	})
}

// outline shows the accounts, streams and consumers of a reply, with + for a configuration.
func outline(r *Jsz) (out string) {
	for _, a := range r.Details {
		out += a.Name + "("
		for _, s := range a.Streams {
			out += s.Name + s.RaftGroup
			if s.Config != nil {
				out += "+"
			}
			for _, c := range s.Consumers {
				out += ":" + c.Name
				if c.Config != nil {
					out += "+"
				}
			}
		}
		out += ")"
	}
	return out
}

func TestJszOptions(t *testing.T) {
	t.Parallel()
	h := fakeJsz(fakeSource(fakeLocal{1: {fakeStream("A", "X", 1)}, 2: {fakeStream("B", "Y", 2)}}))
	for query, want := range map[string]string{
		"":                                     "",
		"accounts=true":                        "A()B()C()",
		"accounts=1&offset=1&limit=1":          "B()",
		"accounts=1&offset=9":                  "",
		"streams=true&raft=true":               "A(X1)B(Y2)C()",
		"streams=true&stream-leader-only=true": "A(X)B()C()",
		"consumers=true":                       "A(X:W)B(Y:W)C()",
		"acc=B&consumers=true&config=true":     "B(Y+:W+)",
		"acc=unknown&consumers=true":           "",
	} {
		status, body := get(h, "/jsz?"+query)
		var r Jsz
		if err := json.Unmarshal([]byte(body), &r); err != nil || status != http.StatusOK {
			t.Fatalf("%s: %d %s: %v", query, status, body, err)
		}
		if got := outline(&r); got != want || r.Streams != 2 || r.Consumers != 2 || r.Messages != 14 || r.Total != 3 {
			t.Errorf("%s: got %s, want %s, in %s", query, got, want, body)
		}
		if (r.Meta == nil) != strings.Contains(query, "acc=") {
			t.Errorf("%s: meta_cluster is %+v", query, r.Meta)
		}
	}
}

func TestJszErrorsAreNotJSON(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		counting := fakeStream("A", "X", 1)
		counting.Consumers[0].Counting = true
		healthy, leaderless := fakeSource(fakeLocal{1: {counting}}), fakeSource(nil)
		leaderless.Leader = func(uint32) string { return "" }
		for _, tt := range []struct {
			source      *Source
			query, text string
			status      int
		}{
			{healthy, "streams=maybe", "streams", 400},
			{healthy, "limit=x", "limit", 400},
			{healthy, "leader-only=true", "not the leader", 400},
			{healthy, "consumers=true", "still being counted", 503},
			{leaderless, "", "group 2 has no leader", 503},
		} {
			status, body := get(fakeJsz(tt.source), "/jsz?"+tt.query)
			if status != tt.status || !strings.Contains(body, tt.text) || json.Valid([]byte(body)) {
				t.Errorf("%s: %d %s", tt.query, status, body)
			}
		}
	})
}
