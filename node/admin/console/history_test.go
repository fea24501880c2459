package console

import (
	"context"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node/monitor"
)

// growingBackend has the streams A and B, which gain one and two messages per second. From crowdedAt on it has too many.
type growingBackend struct {
	Backend
	began, crowdedAt time.Time
}

func (g growingBackend) Streams() int {
	if time.Now().After(g.crowdedAt) {
		return maxHistoryStreams + 1
	}
	return 2
}

func (g growingBackend) Report(context.Context, engine.ReportQuery) *monitor.Report {
	f, seconds := &fakeBackend{}, uint64(time.Since(g.began)/time.Second)
	f.add("X", "A", seconds, nil)
	f.add("X", "B", 2*seconds, nil)
	f.report.Now = time.Now()
	return &f.report
}

func TestHistoryIsRecordedWithoutAViewer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		handler := NewAPI(growingBackend{began: time.Now(), crowdedAt: time.Now().Add(2 * time.Hour)}, zap.NewNop())
		go handler.RecordHistory(t.Context())
		list := func(query url.Values) queueList {
			reply, err := handler.api.listQueues(t.Context(), query)
			list, ok := reply.(queueList)
			if !ok {
				t.Fatal(err)
			}
			return list
		}
		<-time.After(time.Hour + time.Second)
		for search, want := range map[string]struct{ first, last, scope uint64 }{"": {8100, 10800, 2}, "b": {5400, 7200, 1}} {
			got := list(url.Values{"history": {"1"}, "search": {search}}).History
			if len(got) != 91 || got[0].Messages != want.first || got[90].Messages != want.last || got[0].Scope != int(want.scope) {
				t.Errorf("search %q: %+v, want 91 samples with %+v", search, got, want)
			}
		}
		if got := list(url.Values{"history": {"1"}}).Queues[0].History; len(got) != 91 || got[90].Messages != 3600 {
			t.Errorf("the history of A: %+v", got)
		}
		if got := list(nil); got.History != nil || got.Queues[0].History != nil {
			t.Error("a history that was not requested")
		}
		<-time.After(time.Hour + time.Minute)
		if got := list(url.Values{"history": {"1"}}).History; got != nil {
			t.Errorf("a history with too many streams: %+v", got)
		}
	})
}

func TestRowsCarryWarnings(t *testing.T) {
	t.Parallel()
	f := &fakeBackend{}
	f.add("X", "A", 0, nil)
	f.report.Streams[0].Notes = &jsapi.StreamNotes{Warnings: []string{"Ignored."}}
	f.report.Streams[0].Consumers = []engine.ConsumerReport{
		{ConsumerInfo: jsapi.ConsumerInfo{Name: "w", Holdfast: &jsapi.JobCounts{Warnings: []string{"Prefetch less."}}}},
	}
	got := ask[queueList](t, f, http.MethodGet, "queues", "").Queues[0].Warnings
	if diff := cmp.Diff([]string{"Ignored.", "Consumer w: Prefetch less."}, got); diff != "" {
		t.Error(diff)
	}
}
