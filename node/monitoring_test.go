package node

import (
	"encoding/json"
	"net/http"
	"testing"
)

func TestMonitoringAuth(t *testing.T) {
	t.Parallel()
	for auth, open := range map[string]int{"token": http.StatusUnauthorized, "none": http.StatusOK} {
		n := startNode(t, func(c *Config) { c.MonitoringAuth = auth })
		for path, want := range map[string]int{
			"/metrics": open, "/jsz": open, "/varz": open,
			"/members": http.StatusUnauthorized, "/debug/pprof/heap": http.StatusUnauthorized,
		} {
			status, body := request(t, n, http.MethodGet, path, "", "")
			if status != want {
				t.Errorf("%s with %s: %d %.200s, want %d", path, auth, status, body, want)
			}
			if (path == "/jsz" || path == "/varz") && json.Valid([]byte(body)) != (status == http.StatusOK) {
				t.Errorf("%s with %s: only a success may be JSON: %d %.200s", path, auth, status, body)
			}
			if status, body := ask(t, n, http.MethodGet, path); status != http.StatusOK {
				t.Errorf("%s with the token: %d %.200s", path, status, body)
			}
		}
	}
}
