package admin

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/frontend"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/nodetest"
)

const adminToken, readOnlyToken = "the-token-of-the-admin", "the-token-of-support"

func writeToken(t *testing.T, path, token string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
}

// serverWithTokens returns a server whose node has only a status, so a request that reaches another handler panics.
func serverWithTokens(t *testing.T) *Server {
	t.Helper()
	cfg, dir := nodetest.Settings(t), t.TempDir()
	cfg.AdminTokenFile, cfg.AdminReadOnlyTokenFile = filepath.Join(dir, "admin"), filepath.Join(dir, "read-only")
	writeToken(t, cfg.AdminTokenFile, adminToken)
	writeToken(t, cfg.AdminReadOnlyTokenFile, readOnlyToken)
	credentials, err := LoadCredentials(cfg)
	if err != nil {
		t.Fatal(err)
	}
	tasks := task.NewGroup(t.Context())
	t.Cleanup(tasks.Cancel)
	node := &Node{Status: unready{}, Frontend: &frontend.Frontend{}}
	return &Server{cfg: cfg, log: cfg.Logger, credentials: credentials, tasks: tasks, node: node}
}

func send(h http.Handler, method, path, token string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, http.NoBody)
	r.Header.Set("Authorization", "Bearer "+token)
	h.ServeHTTP(w, r)
	return w
}

func TestSecurityReadOnlyTokenReachesOnlyTheListedRoutes(t *testing.T) {
	t.Parallel()
	// Before you add a route, check that it changes nothing and reveals no credential. The console tests its own routes.
	reads := []string{
		"/availability", "/console/api/", "/healthz", "/jsz", "/members", "/metrics", "/move", "/moves", "/ok-to-stop",
		"/raft", "/readyz", "/varz", "/caught-up", "/groups",
	}
	s := serverWithTokens(t)
	handler, routes := s.newHandler(), s.newRoutes().readable
	for _, path := range reads {
		if !routes["GET "+path] {
			t.Errorf("GET %s is closed to the read-only token", path)
		}
	}
	for pattern := range routes {
		_, path, _ := strings.Cut(pattern, "/")
		path = "/" + path
		for _, method := range []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"} {
			if (method == http.MethodGet || method == http.MethodHead) && slices.Contains(reads, path) {
				continue
			}
			w := send(handler, method, path, readOnlyToken)
			rejected := w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), "read-only")
			if !rejected && (w.Code != http.StatusMethodNotAllowed || strings.HasPrefix(pattern, method)) {
				t.Errorf("%s %s: %d %s", method, path, w.Code, w.Body)
			}
		}
	}
	if w := send(handler, http.MethodGet, "/healthz", readOnlyToken); !strings.Contains(w.Body.String(), "private") {
		t.Errorf("/healthz lacks its notes: %d %s", w.Code, w.Body)
	}
}

func TestRouteOfTheHTTPAPINamesItsCommand(t *testing.T) {
	t.Parallel()
	handler := serverWithTokens(t).newHandler()
	for _, token := range []string{adminToken, readOnlyToken} {
		w := send(handler, http.MethodPost, "/v1/queues/HELLO/tasks/greet", token)
		if w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), "run holdfast http") {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	}
}

func TestSecurityReadOnlyTokenIsReloadedAndNeverEqualsTheAdminToken(t *testing.T) {
	t.Parallel()
	const next = "the-next-token-of-support"
	s := serverWithTokens(t)
	handler := s.newHandler()
	for _, step := range []struct{ file, content, problem string }{
		{s.cfg.AdminReadOnlyTokenFile, next, ""},
		{s.cfg.AdminReadOnlyTokenFile, "short", "holds 5 characters"},
		{s.cfg.AdminTokenFile, next, "the same token"},
		{s.cfg.AdminReadOnlyTokenFile, next, "the same token"},
	} {
		writeToken(t, step.file, step.content)
		err := s.credentials.Reload()
		wrongError := err != nil && !strings.Contains(err.Error(), step.problem)
		if (err == nil) != (step.problem == "") || wrongError {
			t.Errorf("%+v: %v", step, err)
		}
		// Without a node to remove, a request that reaches the handler gets 400.
		for token, want := range map[string]int{adminToken: 400, next: 403, readOnlyToken: 401, "": 401} {
			if w := send(handler, http.MethodPost, "/remove", token); w.Code != want {
				t.Errorf("%+v: token %q got %d, want %d", step, token, w.Code, want)
			}
		}
	}
	s.cfg.AdminTokenFile = ""
	if _, err := LoadCredentials(s.cfg); nodetest.ConfigError(t, err).Setting != config.ReadOnlyTokenFlag {
		t.Errorf("without an admin token: %v", err)
	}
}
