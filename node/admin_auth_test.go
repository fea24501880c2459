package node

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/nodetest"
)

func tokenFile(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "token")
	writeLines(t, path, lines...)
	return path
}

// request sends an admin request with the given Host and Authorization headers, each only if it is not empty.
func request(t *testing.T, n *Node, method, path, host, authorization string) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, n.AdminURL()+path, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	req.Host, req.Close = host, true
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func TestSecurityAdminWithoutATokenNeedsALoopbackHost(t *testing.T) {
	t.Parallel()
	n := startObserved(t, secretConfig(t, "n1"))
	for host, want := range map[string]int{
		"localhost:8222": 200, "LOCALHOST": 200, "127.0.0.2:1": 200, "[::1]:8222": 200,
		"other.example:8222": 403, "localhost.example": 403, "127.0.0.1.example": 403, "192.0.2.1": 403,
	} {
		if got, body := request(t, n.Node, http.MethodGet, "/members", host, ""); got != want {
			t.Errorf("Host %s: %d %s, want %d", host, got, body, want)
		}
	}
	if got, _ := request(t, n.Node, http.MethodPost, "/remove?node=n9", "other.example", ""); got != 403 {
		t.Errorf("POST: %d, want 403", got)
	}
}

func TestSecurityProbesGetOnlyTheStatusWithoutAToken(t *testing.T) {
	t.Parallel()
	c := secretConfig(t, "n1")
	c.BootstrapExpect, c.AdminTokenFile = 3, tokenFile(t, "\ufeff"+testToken+" \r")
	n := startObserved(t, c)
	for _, tc := range []struct {
		method, path, authorization string
		status                      int
		reasons                     bool
	}{
		{http.MethodGet, "/healthz", "", 200, false},
		{http.MethodHead, "/healthz", "", 200, false},
		{http.MethodGet, "/readyz", "", 503, false},
		{http.MethodGet, "/readyz", "bearer " + testToken, 503, true},
		{http.MethodGet, "/metrics", "BEARER  " + testToken, 200, false},
		{http.MethodGet, "/metrics", "", 401, false},
		{http.MethodGet, "/readyz/../members", "", 401, false},
		{http.MethodGet, "/members", "Basic " + testToken, 401, false},
		{http.MethodPost, "/leave", "", 401, false},
	} {
		status, body := request(t, n.Node, tc.method, tc.path, "", tc.authorization)
		if status != tc.status || strings.Contains(body, `"reasons"`) != tc.reasons {
			t.Errorf("%+v: %d %s", tc, status, body)
		}
	}
}

func TestSecurityReloadAppliesValidFilesAndKeepsTheOthers(t *testing.T) {
	t.Parallel()
	const next = "another-admin-token"
	c := secretConfig(t, "n1", oldSecret)
	c.AdminTokenFile = tokenFile(t, testToken)
	n := startObserved(t, c)
	accepts := func(token string) bool {
		status, _ := request(t, n.Node, http.MethodGet, "/raft", "node.example", "Bearer "+token)
		return status == http.StatusOK
	}
	key := string(n.auth.Keyring.GossipKeys()[0])

	writeLines(t, c.ClusterSecretFile)
	writeLines(t, c.AdminTokenFile, next)
	if r := nodetest.ConfigError(t, n.Reload()); r.Setting != config.SecretFlag || key != string(n.auth.Keyring.GossipKeys()[0]) {
		t.Errorf("empty secret file: %+v", r)
	}
	if accepts(testToken) || !accepts(next) {
		t.Error("the token was not replaced")
	}

	writeLines(t, c.ClusterSecretFile, newSecret)
	writeLines(t, c.AdminTokenFile)
	if err := os.Chmod(c.ClusterSecretFile, 0o644); err != nil {
		t.Fatal(err)
	}
	if r := nodetest.ConfigError(t, n.Reload()); r.Setting != config.TokenFlag || accepts("") || !accepts(next) {
		t.Errorf("empty token file: %+v", r)
	}
	if key == string(n.auth.Keyring.GossipKeys()[0]) {
		t.Error("the secret was not replaced")
	}
	if got := n.logs.FilterMessageSnippet("readable by all users").Len(); got != 1 {
		t.Errorf("%d warnings about the file mode, want 1", got)
	}
}
