package clients

import (
	"cmp"
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const sentryExamples = "../../docs/examples/sentry"

type sentryEvent struct {
	User      struct{ ID string }
	Tags      map[string]string
	Exception json.RawMessage
}

// startSentry returns the DSN of a mock, and the error events that it gets.
func startSentry(t *testing.T) (string, <-chan sentryEvent) {
	events := make(chan sentryEvent, 100)
	mock := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body io.Reader = r.Body
		var err error
		if r.Header.Get("Content-Encoding") == "gzip" {
			body, err = gzip.NewReader(body)
		}
		for items := json.NewDecoder(body); err == nil; {
			var event sentryEvent
			err = items.Decode(&event)
			if event.Exception != nil {
				events <- event
			}
		}
	}))
	t.Cleanup(mock.Close)
	return "http://key@" + mock.Listener.Addr().String() + "/1", events
}

func TestSentryRecipes(t *testing.T) {
	if os.Getenv("SOAK") != "1" {
		t.Skip("it installs three SDKs; set SOAK=1")
	}
	node := newNodeProject(t, sentryExamples)
	venv := newVenv(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "otel", "sentry-sdk")
	p := pythonProject{cluster: node.server, dir: node.dir, venv: venv}
	runGo(t, sentryExamples, `go build -o "$OUT"`, "OUT="+p.dir)
	p.holdfast(t, "queue", "add", "BILLING")
	for _, worker := range []*exec.Cmd{
		p.tool(t, "holdfast-mq", "billing"), node.command(t, "node", "billing.mjs"),
		p.command(t, filepath.Join(p.dir, "sentry")),
	} {
		waiting := map[string]bool{"ada": true, "bob": true, "eve": true}
		for user := range waiting {
			p.holdfast(t, "job", "add", "BILLING", "charge", `{"user":"`+user+`"}`, "--max-attempts", "1")
		}
		dsn, events := startSentry(t)
		worker.Env = append(worker.Env, "SENTRY_DSN="+dsn)
		stop := p.background(t, worker)
		for len(waiting) > 0 {
			select {
			case e := <-events:
				ownError := strings.Contains(string(e.Exception), "the card of "+e.User.ID)
				if !waiting[e.User.ID] || !ownError || e.Tags["holdfast.task"] != "charge" {
					t.Fatalf("%s reported %.500s with %v and %v", worker, e.Exception, e.User, e.Tags)
				}
				delete(waiting, e.User.ID)
			case <-bounded(t).Done():
				t.Fatalf("%s reported nothing for %v", worker, waiting)
			}
		}
		check(t, stop())
	}
}
