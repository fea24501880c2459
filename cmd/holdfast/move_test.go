package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestClusterMove(t *testing.T) {
	t.Parallel()
	row := record.MoveRow{ID: "m", From: 1, To: 2, Account: "A", Streams: []string{"Q", "Q_DEAD"}}
	const begun = "Moving Q, Q_DEAD from group 1 to group 2.\n"
	for _, tc := range []struct {
		args, query string
		moves       int32
		end         record.MovePhase
		code        int
		out, errs   string
	}{
		{"Q --to 2", "account=&stream=Q&to=2", 1, record.MoveDone, shell.ExitOK, begun + "Group 2 now serves Q, Q_DEAD.\n", ""},
		{"Q --to 2", "account=&stream=Q&to=2", 0, "", shell.ExitOK, "There is nothing to move to group 2.\n", ""},
		{"--all --from 1 --to 2 --no-wait", "from=1&to=2", 5, "", shell.ExitOK, begun, ""},
		{"Q --account A --to 2", "account=A&stream=Q&to=2", 1, record.MoveAborted, 1, begun, "group 1 keeps Q, Q_DEAD: the reason"},
		{"--from 1 --to 2", "", 0, "", 2, "", "give --all and --from"},
	} {
		var posts atomic.Int32
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var reply any
			switch {
			case r.Method == http.MethodGet:
				reply = record.MoveStatus{Phase: tc.end, Reason: "the reason"}
			case r.URL.RawQuery != tc.query:
				t.Errorf("%s: asked %s", tc.args, r.URL)
			case posts.Add(1) <= tc.moves:
				reply = row
			}
			_ = json.NewEncoder(w).Encode(reply)
		}))
		code, out, errs := try(t, append([]string{"cluster", "move", "--admin", srv.URL}, strings.Fields(tc.args)...)...)
		if code != tc.code || out != tc.out || !strings.Contains(errs, tc.errs) {
			t.Errorf("%s: code %d\n%s%s", tc.args, code, out, errs)
		}
		srv.Close()
	}
}
