package clients

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const callsPerSite = 3

// A crawledSite answers nothing until it has as many calls as the crawler may make, and rejects the first one.
type crawledSite struct {
	full     chan struct{}
	markFull func()

	mu                  sync.Mutex
	open, most, arrived int
}

func (s *crawledSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.open++
	s.arrived++
	s.most = max(s.most, s.open)
	isFirst := s.arrived == 1
	if s.open == callsPerSite {
		time.AfterFunc(200*time.Millisecond, s.markFull) // a fourth call would arrive meanwhile
	}
	s.mu.Unlock()
	select {
	case <-s.full:
	case <-r.Context().Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open--
	if isFirst {
		w.WriteHeader(http.StatusTooManyRequests)
	}
}

func TestCrawlerGuides(t *testing.T) {
	t.Parallel()
	for _, guide := range []string{"labels.md", "limits.md"} {
		quotesExamples(t, guide, upstreamExamples)
		for _, block := range regexp.MustCompile("(?s)```python\n(.*?)```").FindAllStringSubmatch(readPage(t, "docs/guide/"+guide), -1) {
			checkOrder(t, readPage(t, "docs/examples/upstream/crawler.py"), block[1])
		}
	}
	node := newNodeProject(t, upstreamExamples)
	node.succeeds(t, "npx", "tsc", "--strict", "--module", "nodenext", "--types", "node", "--skipLibCheck", "crawler.ts")
	bin := filepath.Join(newVenv(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "otel", "httpx==0.29.0"), "bin")
	crawls(t, startCluster(t, 1), node.dir, []string{"node", "crawler.js"}, []string{"node", "crawler.js"})
	c := startCluster(t, 1)
	c.holdfast(t, "queue", "add", "CRAWLS")
	checkOrder(t, c.runGuide(t, "docs/guide/limits.md"), "llm", "sites")
	checkOrder(t, c.runGuide(t, "docs/guide/labels.md"), "is stored", "fetch")
	crawls(t, startCluster(t, 1), node.dir, []string{bin + "/python", "crawler.py"}, []string{bin + "/holdfast-mq", "crawler"})
}

// crawls has two customers fetch five pages of one site each, after a third crawl was cancelled.
func crawls(t *testing.T, c cluster, dir string, producer, worker []string) {
	t.Helper()
	site := &crawledSite{full: make(chan struct{})}
	site.markFull = sync.OnceFunc(func() { close(site.full) })
	server := httptest.NewServer(site)
	t.Cleanup(server.Close)
	script := slices.Concat([]string{"cd", dir, "&&"}, producer, slices.Repeat([]string{server.URL}, 5))
	checkOrder(t, c.runScript(t, strings.Join(script, " ")), "crawl ready", "18")
	cmd := c.command(t, worker[0], worker[1:]...)
	cmd.Dir = dir
	startLogging(t, cmd, "")
	c.awaitOutput(t, "job ls CRAWLS", "No jobs found")
	site.mu.Lock()
	defer site.mu.Unlock()
	if site.most != callsPerSite || site.arrived != 11 {
		t.Errorf("%s made %d calls, up to %d at once; want 11, up to %d at once", worker, site.arrived, site.most, callsPerSite)
	}
}
