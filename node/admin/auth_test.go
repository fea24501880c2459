package admin

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/node/nodetest"
)

// unready is the status of a healthy node that does not serve.
type unready struct{}

func (unready) Health() Health      { return Health{OK: true, Notes: []string{"private"}} }
func (unready) Readiness() []string { return []string{"private"} }

func TestSecurityOnlyAuthorizedRequestsReachTheRoutes(t *testing.T) {
	t.Parallel()
	const token, reached = "0123456789abcdef", http.StatusTeapot
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		tokenFile, monitoring, url, authorization string
		want                                      int
	}{
		{"", "token", "http://localhost/raft", "", reached},
		{"", "token", "http://node.example/raft", "", http.StatusForbidden},
		{file, "token", "http://node.example/raft", "Bearer " + token, reached},
		{file, "token", "http://localhost/raft", "Bearer " + token + "0", http.StatusUnauthorized},
		{file, "token", "http://localhost/metrics", "", http.StatusUnauthorized},
		{file, "none", "http://localhost/metrics", "", reached},
		{file, "none", "http://localhost/raft", "", http.StatusUnauthorized},
		{file, "token", "http://localhost/healthz", "", http.StatusOK},
		{file, "token", "http://localhost/readyz", "", http.StatusServiceUnavailable},
	} {
		cfg := nodetest.Settings(t)
		cfg.AdminTokenFile, cfg.MonitoringAuth = tt.tokenFile, tt.monitoring
		credentials, err := LoadCredentials(cfg)
		if err != nil {
			t.Fatal(err)
		}
		s := &Server{cfg: cfg, credentials: credentials, node: &Node{Status: unready{}}}
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, tt.url, http.NoBody)
		r.Header.Set("Authorization", tt.authorization)
		s.requireAuthorization(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(reached) }), nil).ServeHTTP(w, r)
		if w.Code != tt.want || strings.Contains(w.Body.String(), "private") {
			t.Errorf("%+v: %d %s", tt, w.Code, w.Body)
		}
	}
}
