package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/cluster"
)

func TestOkToStopSucceedsOnlyOnApproval(t *testing.T) {
	t.Parallel()
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		check := cluster.StopCheck{Node: "n1", OK: true}
		switch id := r.URL.Query().Get("node"); id {
		case "":
		case "old": // a version without the route
			http.NotFound(w, r)
			return
		default:
			check = cluster.StopCheck{Node: id, Reasons: []string{"group 1 has no reachable leader"}}
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		if err := json.NewEncoder(w).Encode(check); err != nil {
			t.Error(err)
		}
	}))
	defer admin.Close()
	for _, c := range []struct {
		args           []string
		code           int
		stdout, stderr string
	}{
		{nil, shell.ExitOK, "safe to stop n1", ""},
		{[]string{"--json"}, shell.ExitOK, `"ok": true`, ""},
		{[]string{"n2"}, shell.ExitFailed, "", "not safe to stop n2: group 1 has no reachable leader"},
		{[]string{"n2", "--json"}, shell.ExitFailed, `"ok": false`, "not safe to stop n2"},
		{[]string{"old"}, shell.ExitFailed, "", "404"},
	} {
		code, out, errs := try(t, append([]string{"cluster", "ok-to-stop", "--admin", admin.URL}, c.args...)...)
		if code != c.code || !strings.Contains(out, c.stdout) || !strings.Contains(errs, c.stderr) {
			t.Errorf("%v: code %d, %q, %q", c.args, code, out, errs)
		}
	}
}
