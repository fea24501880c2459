package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// serveMessages answers STREAM.MSG.GET from messages, which are sorted by sequence.
func serveMessages(f *fakeBackend, messages []jsapi.StoredMsg) {
	f.request = func(body []byte) (any, error) {
		var get jsapi.MsgGetRequest
		err := json.Unmarshal(body, &get)
		for i, m := range messages {
			bySequence := m.Sequence == get.Seq && get.NextFor == ""
			byFilter := m.Sequence >= get.Seq && get.NextFor != "" && jsapi.SubjectMatches(get.NextFor, m.Subject)
			if bySequence ||
				byFilter {
				return jsapi.MsgGetResponse{Message: &messages[i]}, err
			}
		}
		return jsapi.Response{Error: jsapi.NewError(jsapi.CodeNoMessageFound)}, err
	}
}

// deadLetters returns a queue whose tenant is a subject token. Letter n is job 100+n, and died 50-n minutes ago.
func deadLetters() *fakeBackend {
	f := &fakeBackend{}
	f.add("A", "Q", 0, map[string]string{jsapi.MetaJobs: "true", jsapi.MetaDeadLetter: "DEAD", jsapi.MetaTenantToken: "2"})
	f.add("A", "DEAD", 50, map[string]string{jsapi.MetaDeadLetterFor: "Q"})
	f.report.Now, f.report.Streams[1].State.LastSeq = time.Unix(1e9, 0), 50
	var letters []jsapi.StoredMsg
	for n := 1; n <= 50; n++ {
		header := fmt.Sprintf("NATS/1.0\r\n%s: nak\r\n%s: %s\r\n%s: %d\r\nholdfast-KEY: k%d\r\nNats-Msg-Id: m%d\r\n\r\n",
			jsapi.HdrDeadReason, jsapi.HdrDeadDetail, []string{"Timeout", fmt.Sprint("refused ", n), "refused 0"}[n%3],
			jsapi.HdrDeadSequence, 100+n, n%25, n)
		letters = append(letters, jsapi.StoredMsg{
			Sequence: uint64(n), Subject: fmt.Sprint("q.t", n%10), Header: []byte(header),
			Time: f.report.Now.Add(time.Duration(n-50) * time.Minute),
		})
	}
	serveMessages(f, letters)
	get := f.request
	f.request = func(body []byte) (any, error) {
		if strings.Contains(string(body), `"view"`) {
			return jsapi.JobListResponse{}, nil
		}
		return get(body)
	}
	return f
}

func TestDeadLettersAreSearchedNewestFirst(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{
		"": "50..31 of 20, next 30", "from=10": "10..1 of 10, next 0", "job=107": "7..7 of 1, next 0", "job=m8": "8..8 of 1, next 0",
		"letter=9": "9..9 of 1, next 0", "key=k3": "28..3 of 2, next 0", "tenant=t4": "44..4 of 5, next 0",
		"filter=q.t1": "41..1 of 5, next 0", "within=150": "50..48 of 3, next 0", "error=TIME": "48..3 of 16, next 0",
		"from=5&group=" + jobclient.ErrorGroupID("nak", "refused 99"): "5..1 of 4, next 0",
	} {
		page := ask[messagePage](t, deadLetters(), http.MethodGet, "letters?account=A&stream=Q&"+query, "")
		m, got := page.Messages, "nothing"
		if len(m) > 0 {
			got = fmt.Sprintf("%d..%d of %d, next %d", m[0].Seq, m[len(m)-1].Seq, len(m), page.Next)
		}
		if got != want {
			t.Errorf("%q: %s, want %s", query, got, want)
		}
	}
}

func TestDeadLettersAreGroupedByReason(t *testing.T) {
	t.Parallel()
	want := reasonList{Seqs: []string{"44", "34", "24", "14", "4"}, Groups: []reasonGroup{
		{jobclient.ErrorGroupID("nak", "refused 1"), "nak", "refused *", []string{"44", "34", "14", "4"}},
		{jobclient.ErrorGroupID("nak", "Timeout"), "nak", "Timeout", []string{"24"}},
	}}
	if diff := cmp.Diff(want, ask[reasonList](t, deadLetters(), http.MethodGet, "reasons?account=A&stream=Q&tenant=t4", "")); diff != "" {
		t.Error(diff)
	}
}

func TestListsReadOnlyTheStartOfPayloads(t *testing.T) {
	t.Parallel()
	const size = 1 << 20
	f := deadLetters()
	get := f.request
	f.request = func(body []byte) (any, error) {
		reply, err := get(body)
		if found, ok := reply.(jsapi.MsgGetResponse); ok {
			var request jsapi.MsgGetRequest
			err = json.Unmarshal(body, &request)
			if request.MaxData <= textBytes {
				t.Errorf("%s, want a max_data above %d", body, textBytes)
			}
			m := *found.Message
			m.Data, m.Size = []byte(strings.Repeat("x", int(request.MaxData))), size
			reply = jsapi.MsgGetResponse{Message: &m}
		}
		return reply, err
	}
	for _, path := range []string{"letters?account=A&stream=Q", "messages?account=A&stream=DEAD"} {
		page := ask[messagePage](t, f, http.MethodGet, path, "")
		if len(page.Messages) != pageMessages || page.Messages[0].Shown != textBytes || page.Messages[0].Size != size {
			t.Errorf("%s: %.200v", path, page.Messages)
		}
	}
}

func TestActionOnASelection(t *testing.T) {
	t.Parallel()
	var calls int
	f := &fakeBackend{request: func(body []byte) (any, error) {
		calls++
		return map[string]any{
			`{"seq":1}`: jsapi.JobInfo{State: jsapi.JobCancelled}, `{"seq":2}`: jsapi.JobInfo{State: jsapi.JobDone},
			`{"seq":3}`: jsapi.Response{Error: jsapi.NewError(jsapi.CodeNoMessageFound)},
			`{"seq":4}`: jsapi.Response{Error: jsapi.NewError(jsapi.CodeClusterNotAvail)},
		}[string(body)], nil
	}}
	body := func(seqs string) string { return `{"account":"A","stream":"Q","seqs":[` + seqs + `]}` }
	got := ask[outcome](t, f, http.MethodPost, "cancel-job", body(`"2","3","1"`))
	if want := (outcome{Changed: 1, Skipped: 2, Why: "the job is already done"}); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if got := ask[map[string]string](t, f, http.MethodPost, "cancel-job", body(`"1","4","1"`)); !strings.Contains(got["error"], "stopped after 1") {
		t.Error(got)
	}
	// To the server, the sequence 0 means all dead letters.
	calls = 0
	for _, seqs := range []string{``, `"1","0"`, `"1","-1"`, strings.Repeat(`"1",`, maxSelection) + `"1"`} {
		if got := ask[map[string]any](t, f, http.MethodPost, "redrive", body(seqs)); got["error"] == nil || calls > 0 {
			t.Errorf("%.20s: %v after %d calls", seqs, got, calls)
		}
	}
}

func TestHistoryPagesReadOnlyTheStartOfLargeResults(t *testing.T) {
	t.Parallel()
	f := newRecordingBackend().fakeBackend
	f.report.Streams[2].State.LastSeq = 3
	large := strings.Repeat("x", jsapi.MaxJobResult)
	records := []jsapi.JobInfo{
		{Seq: 1, Subject: "q.a", State: jsapi.JobDone, Result: []byte("small")},
		{Seq: 2, Subject: "q.a", State: jsapi.JobDone, Result: []byte(large)},
		{Seq: 3, Subject: "q.a", State: jsapi.JobDead, Errors: []jsapi.JobError{{Text: "failed\n" + large}}},
	}
	f.request = func(body []byte) (any, error) {
		var get jsapi.MsgGetRequest
		err := json.Unmarshal(body, &get)
		m := &jsapi.StoredMsg{Sequence: get.Seq, Subject: "done.q.a", Time: time.Unix(1, 0)}
		m.Data, _ = json.Marshal(records[get.Seq-1])
		if get.MaxData > 0 {
			m.Data, m.Size = m.Data[:min(len(m.Data), int(get.MaxData))], len(m.Data)
		}
		return jsapi.MsgGetResponse{Message: m}, err
	}
	got := ask[messagePage](t, f, http.MethodGet, "records?account=A&stream=Q", "").Messages
	if len(got) != 3 || got[0].Job.Errors[0].Text != "failed" || !got[1].Job.Abridged || got[1].Job.State != jsapi.JobDone ||
		got[2].Job.Result.Text != "small" {
		t.Errorf("%+v", got)
	}
}
