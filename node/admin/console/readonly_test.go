package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// recordingBackend has the job queue Q with its companions, and records the calls that reach it.
type recordingBackend struct {
	*fakeBackend
	mu       sync.Mutex
	subjects []string
}

func newRecordingBackend() *recordingBackend {
	f := &fakeBackend{}
	f.add("A", "Q", 1, map[string]string{jsapi.MetaJobs: "true", jsapi.MetaDeadLetter: "DEAD", jsapi.MetaHistory: "PAST"})
	f.add("A", "DEAD", 0, map[string]string{jsapi.MetaDeadLetterFor: "Q"})
	f.add("A", "PAST", 0, map[string]string{jsapi.MetaHistoryFor: "Q"})
	return &recordingBackend{fakeBackend: f}
}

func (*recordingBackend) Cluster(context.Context) Cluster { return Cluster{} }

func (b *recordingBackend) Request(_ context.Context, _, subject string, _ []byte) ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.subjects = append(b.subjects, subject)
	if strings.HasPrefix(subject, "JOB.INFO.") {
		return []byte(`{"error":{"code":404,"err_code":10037}}`), nil
	}
	return []byte("{}"), nil
}

func (b *recordingBackend) Publish(_ context.Context, _ string, m *ports.Msg) ([]byte, error) {
	b.subjects = append(b.subjects, m.Subject)
	return []byte(`{"stream":"Q","seq":7}`), nil
}

func serve(ctx context.Context, b Backend, method, path, body string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, APIPrefix+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	NewAPI(b, zap.NewNop()).ServeHTTP(w, r)
	return w
}

func TestSecurityReadOnlyRequestsChangeNothingByAnyRoute(t *testing.T) {
	t.Parallel()
	ctx := WithReadOnly(t.Context())
	for route := range new(api).endpoints() {
		b := newRecordingBackend()
		method, path, _ := strings.Cut(strings.Replace(route, "{action}", "purge", 1), " ")
		w := serve(ctx, b, method, path+"?account=A&stream=Q&seq=1&batch=b&id=7&seqs=1", `{"account":"A","stream":"Q","seq":"1"}`)
		switch {
		case method != http.MethodGet && (w.Code != http.StatusForbidden || len(b.subjects) > 0):
			t.Errorf("%s: %d %s after the calls %v", route, w.Code, w.Body, b.subjects)
		case method == http.MethodGet && w.Code != http.StatusOK && w.Code != http.StatusNotFound:
			t.Errorf("%s cannot be read: %d %s", route, w.Code, w.Body)
		}
	}
	// This is what a GET endpoint with an effect would do.
	b := newRecordingBackend()
	_, purgeErr := readOnlyGuard{b}.Request(ctx, "A", "STREAM.PURGE.Q", nil)
	_, publishErr := readOnlyGuard{b}.Publish(ctx, "A", &ports.Msg{Subject: "on.Q"})
	if purgeErr == nil || publishErr == nil || len(b.subjects) > 0 {
		t.Errorf("purge: %v; publish: %v; calls: %v", purgeErr, publishErr, b.subjects)
	}
}
