package clients

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"
)

const upstreamExamples = "../../docs/examples/upstream"

// retryAfterForms returns the header Retry-After for a limit that ends at a time.
var retryAfterForms = map[string]func(end time.Time) string{
	"number":  func(time.Time) string { return "1" },
	"date":    func(end time.Time) string { return end.UTC().Format(http.TimeFormat) },
	"missing": func(time.Time) string { return "" },
}

// A limitedUpstream allows four calls in each second of the clock.
type limitedUpstream struct {
	retryAfter func(end time.Time) string

	mu                        sync.Mutex
	second                    time.Time
	inSecond, served, refused int
}

func (u *limitedUpstream) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now := time.Now().Truncate(time.Second); !now.Equal(u.second) {
		u.second, u.inSecond = now, 0
	}
	u.inSecond++
	if u.inSecond <= 4 {
		u.served++
		return
	}
	u.refused++
	if value := u.retryAfter(u.second.Add(time.Second)); value != "" {
		w.Header().Set("Retry-After", value)
	}
	w.WriteHeader(http.StatusTooManyRequests)
}

func TestUpstreamRecipes(t *testing.T) {
	t.Parallel()
	quotesExamples(t, "rates.md", upstreamExamples)
	for _, block := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(readPage(t, "docs/guide/rates.md"), -1) {
		checkOrder(t, readPage(t, "docs/examples/go/contacts/main.go"), block[1])
	}
	node := newNodeProject(t, upstreamExamples)
	node.succeeds(t, "npx", "tsc", "--strict", "--module", "nodenext", "--types", "node", "--skipLibCheck", "contacts.ts")
	venv := newVenv(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "otel", "httpx==0.29.0")
	goProgram := filepath.Join(t.TempDir(), "contacts")
	runGo(t, goExample, "go build -o "+goProgram+" ./contacts")

	// The backlogs run side by side, because each takes about a minute and little CPU.
	var checks []func(t *testing.T)
	for _, worker := range [][]string{
		{goProgram}, {"node", "contacts.js"}, {filepath.Join(venv, "bin", "holdfast-mq"), "contacts", "--concurrency", "50"},
	} {
		for form, retryAfter := range retryAfterForms {
			c := startCluster(t, 1)
			cmd := c.command(t, worker[0], worker[1:]...)
			cmd.Dir = node.dir
			checks = append(checks, startBacklog(t, c, cmd, form, &limitedUpstream{retryAfter: retryAfter}))
		}
	}
	for _, finishes := range checks {
		finishes(t)
	}
}

// startBacklog starts a worker on 100 jobs, and returns the check that each has reached the upstream once.
func startBacklog(t *testing.T, c cluster, worker *exec.Cmd, form string, upstream *limitedUpstream) func(*testing.T) {
	server := httptest.NewServer(upstream)
	t.Cleanup(server.Close)
	c.runScript(t, `holdfast queue add CRM; seq -f '{"contact":"c%g"}' 100 | holdfast job add CRM sync --lines`)
	worker.Env = append(worker.Env, "CRM_URL="+server.URL)
	startLogging(t, worker, "")
	return func(t *testing.T) {
		t.Helper()
		c.awaitOutput(t, "job ls CRM", "No jobs found")
		upstream.mu.Lock()
		defer upstream.mu.Unlock()
		result := fmt.Sprintf("%s, Retry-After %s: %d calls served, %d rejected", worker, form, upstream.served, upstream.refused)
		if upstream.served != 100 || upstream.refused == 0 {
			t.Errorf("%s; want 100 served, and some rejected", result)
		}
		t.Log(result)
	}
}
