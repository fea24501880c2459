package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node/monitor"
)

type fakeBackend struct {
	Backend
	report  monitor.Report
	request func(body []byte) (reply any, err error)
}

func (*fakeBackend) Session() Session { return Session{} }

func (f *fakeBackend) Report(_ context.Context, q engine.ReportQuery) *monitor.Report {
	report := f.report
	report.Streams = slices.DeleteFunc(slices.Clone(report.Streams), func(s engine.StreamReport) bool {
		return q.Stream != "" && s.Name != q.Stream
	})
	return &report
}

func (f *fakeBackend) Request(_ context.Context, _, _ string, body []byte) ([]byte, error) {
	reply, err := f.request(body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(reply)
}

func (f *fakeBackend) add(account, name string, messages uint64, metadata map[string]string) {
	f.report.Streams = append(f.report.Streams, engine.StreamReport{
		StreamName: engine.StreamName{Account: account, Name: name}, State: jsapi.StreamState{Msgs: messages},
		Config: &jsapi.StreamConfig{Name: name, Subjects: []string{"on." + name}, Metadata: metadata, Retention: jsapi.WorkQueuePolicy},
	})
}

func ask[T any](t *testing.T, f *fakeBackend, method, path, body string) (reply T) {
	t.Helper()
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, APIPrefix+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	NewAPI(f, zap.NewNop()).ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &reply); err != nil {
		t.Fatalf("%s: %v: %s", path, err, w.Body)
	}
	return reply
}

func TestQueueList(t *testing.T) {
	t.Parallel()
	f := &fakeBackend{}
	f.add("A", "JOBS", 1, map[string]string{"holdfast.jobs": "true", jsapi.MetaDeadLetter: "DEAD", jsapi.MetaHistory: "PAST"})
	f.add("A", "PAST", 9, map[string]string{jsapi.MetaHistoryFor: "JOBS"})
	f.add("A", "DEAD", 7, map[string]string{jsapi.MetaDeadLetterFor: "JOBS"})
	f.add("B", "DEAD", 2, map[string]string{jsapi.MetaDeadLetterFor: "JOBS"}) // B has no such queue
	for i := range pageRows {
		f.add(globalAccount, fmt.Sprintf("S%02d", i), uint64(i), nil)
	}
	for query, want := range map[string]struct {
		first         string
		rows, total   int
		offset, depth int
	}{
		"":                  {"B DEAD dead=0", pageRows, 27, 0, 303},
		"sort=dead":         {"A JOBS dead=7", pageRows, 27, 0, 303},
		"sort=depth":        {"$G S24 dead=0", pageRows, 27, 0, 303},
		"offset=25":         {"$G S23 dead=0", 2, 27, 25, 303},
		"offset=9999":       {"$G S23 dead=0", 2, 27, 25, 303},
		"search=ON.s2":      {"$G S20 dead=0", 5, 5, 0, 110},
		"search=+jobs+":     {"A JOBS dead=7", 1, 1, 0, 1},
		"search=g&offset=1": {"", 0, 0, 0, 0},
	} {
		list := ask[queueList](t, f, http.MethodGet, "queues?"+query, "")
		first := ""
		if len(list.Queues) > 0 {
			first = fmt.Sprintf("%s %s dead=%d", list.Queues[0].Account, list.Queues[0].Stream, list.Queues[0].Dead)
		}
		if first != want.first || len(list.Queues) != want.rows || list.Total != want.total || list.Offset != want.offset ||
			int(list.Sum.Messages) != want.depth {
			t.Errorf("%q: %q, %d rows, %+v, depth %d; want %+v", query, first, len(list.Queues), list.paging, list.Sum.Messages, want)
		}
	}
}

func TestJobsLeaveOutSchedulesAndOtherStreams(t *testing.T) {
	t.Parallel()
	consumer := func(jobs jsapi.JobCounts, filter string) []engine.ConsumerReport {
		info := jsapi.ConsumerInfo{Holdfast: &jobs, Config: &jsapi.ConsumerConfig{FilterSubject: filter}}
		return []engine.ConsumerReport{{ConsumerInfo: info}}
	}
	seven := jsapi.JobCounts{Ready: 2, Blocked: 1, Waiting: 1, Delayed: 1, Running: 1, Dead: 1}
	for name, c := range map[string]struct {
		consumers []engine.ConsumerReport
		want      uint64
	}{
		"one schedule":            {consumer(seven, ""), 7},
		"the subject as a filter": {consumer(seven, "on.JOBS"), 7},
		"a narrower filter":       {consumer(seven, "on.other"), 8},
		"no consumer":             {nil, 8},
		"leases of removed jobs":  {consumer(jsapi.JobCounts{Running: 9}, ""), 8},
	} {
		f := &fakeBackend{}
		f.add("A", "JOBS", 8, map[string]string{"holdfast.jobs": "true"})
		f.add("A", "A-RESULTS", 61, nil)
		f.report.Streams[0].Consumers = c.consumers
		list := ask[queueList](t, f, http.MethodGet, "queues?sort=jobs", "")
		if list.Queues[0].Jobs != c.want || list.JobSum.Jobs != c.want || list.JobSum.Messages != 8 || list.Sum.Messages != 69 {
			t.Errorf("%s: %+v, want %d jobs", name, list, c.want)
		}
	}
}

func TestGroupWithoutALeaderIsNotShownAsEmpty(t *testing.T) {
	t.Parallel()
	f := &fakeBackend{}
	f.report.Groups = []monitor.Group{{Err: errors.New("no leader"), Missing: make([]engine.StreamName, 3)}}
	if list := ask[queueList](t, f, http.MethodGet, "queues", ""); list.Missing != 3 || list.Problem != "no leader" {
		t.Errorf("list: %+v", list)
	}
	if got := ask[map[string]string](t, f, http.MethodGet, "queue?account=A&stream=Q", ""); got["error"] != "no leader" {
		t.Errorf("queue: %v", got)
	}
}

func TestPageOfMessagesIsBounded(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]int{1: pageMessages, pageBytes / 2: 2} {
		f := &fakeBackend{request: func(body []byte) (any, error) {
			var get jsapi.MsgGetRequest
			err := json.Unmarshal(body, &get)
			return jsapi.MsgGetResponse{Message: &jsapi.StoredMsg{Sequence: get.Seq, Data: make([]byte, size)}}, err
		}}
		page := ask[messagePage](t, f, http.MethodGet, "messages?account=A&stream=Q&from=101", "")
		if len(page.Messages) != want || page.Next != uint64(101+want) {
			t.Errorf("payloads of %d bytes: %d messages, next %d; want %d", size, len(page.Messages), page.Next, want)
		}
	}
}

func TestPreview(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		payload string
		binary  bool
		shown   int
	}{
		"text":            {"a\r\n\tü", false, 6},
		"invalid UTF-8":   {"a\xff", true, 2},
		"control":         {strings.Repeat("\x00", 1000), true, binaryBytes},
		"at the limit":    {strings.Repeat("x", textBytes), false, textBytes},
		"split character": {"x" + strings.Repeat("😀", textBytes), false, textBytes - 3},
	} {
		p := newPreview(&jsapi.StoredMsg{Data: []byte(c.payload)})
		wrongText := !p.Binary && p.Text != c.payload[:c.shown]
		if p.Binary != c.binary || p.Shown != c.shown || p.Size != len(c.payload) || wrongText {
			t.Errorf("%s: binary %v, %d of %d bytes: %.40q", name, p.Binary, p.Shown, p.Size, p.Text)
		}
	}
	header := "NATS/1.0\r\nLong: " + strings.Repeat("v", 2*fieldBytes) + "\r\n" + strings.Repeat("A: b:c\r\n", maxHeaders) +
		jsapi.HdrDeadReason + ": nak\r\n\r\n"
	p := newPreview(&jsapi.StoredMsg{Header: []byte(header)})
	if diff := cmp.Diff([][2]string{{"Long", strings.Repeat("v", fieldBytes) + "…"}, {"A", "b:c"}}, p.Headers[:2]); diff != "" {
		t.Error(diff)
	}
	if len(p.Headers) != maxHeaders || p.MoreHeaders != 2 || p.Dead == nil || p.Dead.Reason != "nak" {
		t.Errorf("%d headers and %d more, dead: %+v", len(p.Headers), p.MoreHeaders, p.Dead)
	}
}

func TestFailedActionSaysWhatMayHaveHappened(t *testing.T) {
	t.Parallel()
	failure := func(code jsapi.ErrCode, redriven uint64) any {
		return jsapi.RedriveResponse{Response: jsapi.Response{Error: jsapi.WithText(code, "failed")}, Redriven: redriven}
	}
	for _, c := range []struct {
		reply any
		err   error
		want  string
	}{
		{nil, context.DeadlineExceeded, "may still take effect"},
		{failure(jsapi.CodeClusterNotAvail, 0), nil, "may still take effect"},
		{failure(jsapi.CodeStreamStoreFailed, 3), nil, "stopped after 3"},
	} {
		f := &fakeBackend{request: func([]byte) (any, error) { return c.reply, c.err }}
		got := ask[map[string]string](t, f, http.MethodPost, "redrive", `{"account":"A","stream":"Q"}`)
		if !strings.Contains(got["error"], c.want) {
			t.Errorf("%v, want %q", got, c.want)
		}
	}
}
