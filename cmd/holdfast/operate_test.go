package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
)

// fakeAdmin answers like an admin listener and notes what it was asked.
func fakeAdmin(t *testing.T, answers map[string]any) (addr string, asked *[]string) {
	t.Helper()
	asked = new([]string)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		*asked = append(*asked, r.Method+" "+r.URL.String()+" "+r.Header.Get("Authorization"))
		answer, ok := answers[r.URL.Path]
		if !ok && (r.URL.Path == "/healthz" || r.URL.Path == "/availability") {
			answer, ok = struct{}{}, true
		}
		switch p, problem := answer.(admin.Problem); {
		case !ok:
			w.WriteHeader(http.StatusNotFound)
			return
		case problem && p.Leader != "":
			w.WriteHeader(http.StatusMisdirectedRequest)
		case problem:
			w.WriteHeader(http.StatusConflict)
		}
		if h, health := answer.(admin.Health); health && !h.OK {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	t.Cleanup(srv.Close)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	return strings.TrimPrefix(srv.URL, "http://"), asked
}

func TestStatus(t *testing.T) {
	t.Parallel()
	groups := []replication.Status{
		{
			Role: replication.RoleFollower, Term: 3, Leader: "n2", Commit: 10, Applied: 9, LastLog: 11,
			Members: []replication.Member{{Node: "n1", Voter: true}, {Node: "n2", Voter: true}, {Node: "n3"}},
		},
		{Group: 1, Role: replication.RoleCandidate, Term: 7},
	}
	addr, _ := fakeAdmin(t, map[string]any{
		"/raft":   groups,
		"/readyz": admin.Health{Reasons: []string{"group 1 has no leader"}},
		"/availability": cluster.Availability{
			Majority: true, Nodes: []cluster.Reachability{{ID: "n1", Reachable: true}, {ID: "n2", Reachable: true}},
			Groups: []cluster.GroupAvailability{{Healthy: 2, Needed: 2}},
		},
	})
	code, out, errs := try(t, "cluster", "status", "--admin", addr)
	want := "" +
		"GROUP  ROLE       LEADER  TERM  COMMIT  APPLIED  LAST  MEMBERS\n" +
		"0      follower   n2      3     10      9        11    n1 n2 n3(non-voter)\n" +
		"1      candidate  -       7     0       0        0     -\n" +
		"\nReachable nodes: 2 of 2.\nNo more nodes may fail.\n" +
		"No archiver reports to the nodes, so the newest moments may not be restorable.\n" +
		"The node at " + addr + " does not serve: group 1 has no leader.\n"
	if diff := cmp.Diff(want, out); diff != "" || code != shell.ExitOK {
		t.Errorf("code %d, %s (-want +got):\n%s", code, errs, diff)
	}
}

func TestMembers(t *testing.T) {
	t.Parallel()
	members := []cluster.MemberStatus{
		{
			ID: "n1", NATS: "127.0.0.1:4222", Admin: "127.0.0.1:8222", Version: "1", Gossip: "alive",
			Votes: []uint32{0, 1}, Leads: []uint32{1},
		},
		{ID: "n2", Follows: []uint32{0}},
	}
	addr, _ := fakeAdmin(t, map[string]any{"/members": members})
	_, out, _ := try(t, "cluster", "members", "--admin", addr)
	want := "" +
		"NODE  GOSSIP  LEADS  VOTES IN  NON-VOTER IN  CLIENTS         ADMIN           VERSION\n" +
		"n1    alive   1      0,1       -             127.0.0.1:4222  127.0.0.1:8222  1\n" +
		"n2    -       -      -         0             -               -               -\n"
	if diff := cmp.Diff(want, out); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	_, out, _ = try(t, "cluster", "members", "--admin", addr, "--json")
	var got []cluster.MemberStatus
	if err := json.Unmarshal([]byte(out), &got); err != nil || cmp.Diff(members, got) != "" {
		t.Errorf("--json: %v\n%s", err, out)
	}
}

// TestTransferFollowsTheLeader: the asked node says who leads; that one is asked then.
func TestTransferFollowsTheLeader(t *testing.T) {
	t.Parallel()
	leader, askedLeader := fakeAdmin(t, map[string]any{"/transfer": admin.Health{OK: true}})
	addr, asked := fakeAdmin(t, map[string]any{"/transfer": admin.Problem{
		Error: "not led here", Leader: "n2",
		Admin: leader,
	}})
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("sesame\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	code, out, errs := try(t, "cluster", "transfer", "--group", "1", "--to", "n 3", "--admin", addr,
		"--admin-token-file", token)
	if code != shell.ExitOK || out != "The leadership of group 1 was transferred.\n" {
		t.Errorf("code %d, %q %q", code, out, errs)
	}
	want := []string{"POST /transfer?group=1&to=n+3 Bearer sesame"}
	if !cmp.Equal(*asked, want) || !cmp.Equal(*askedLeader, want) {
		t.Errorf("asked %q, then %q", *asked, *askedLeader)
	}
}

func TestTransferFailsIfAnotherNodeWinsTheElection(t *testing.T) {
	t.Parallel()
	addr, _ := fakeAdmin(t, map[string]any{"/transfer": admin.Transferred{OK: true, Group: 1, Leader: "n3"}})
	const lost = "n2 did not win the election, and group 1 is led by n3"
	for _, tt := range []struct {
		flags, stdout, stderr string
		code                  int
	}{
		{"", "Group 1 is now led by n3.", "", shell.ExitOK},
		{"--to n3", "Group 1 is now led by n3.", "", shell.ExitOK},
		{"--to n2", "", lost, shell.ExitFailed},
		{"--to n2 --json", `"leader": "n3"`, lost, shell.ExitFailed},
	} {
		code, stdout, stderr := try(t, strings.Fields("cluster transfer --group 1 --admin "+addr+" "+tt.flags)...)
		if code != tt.code || !strings.Contains(stdout, tt.stdout) || !strings.Contains(stderr, tt.stderr) {
			t.Errorf("%q: code %d, %q, %q", tt.flags, code, stdout, stderr)
		}
	}
}

func TestAcceptClockBackwards(t *testing.T) {
	t.Parallel()
	addr, _ := fakeAdmin(t, map[string]any{"/accept-clock/backwards": []cluster.AcceptedClock{
		{Group: 0}, {Group: 1, OffsetNS: int64(time.Hour + 1)},
	}})
	code, out, errs := try(t, "cluster", "accept-clock", "--backwards", "--admin", addr)
	want := "Set times and schedules of group 1 follow the wall clocks. Its timestamps stay 1h0m0s ahead.\n" +
		"All 2 groups accept the wall clocks.\n"
	if code != shell.ExitOK || out != want {
		t.Errorf("code %d, %q %q", code, out, errs)
	}
}

func TestAcceptClock(t *testing.T) {
	t.Parallel()
	addr, asked := fakeAdmin(t, map[string]any{"/accept-clock": []cluster.AcceptedClock{
		{Group: 0}, {Group: 1, CorrectedNS: int64(90 * time.Minute)},
	}})
	code, out, errs := try(t, "cluster", "accept-clock", "--admin", addr)
	want := "The clock of group 1 was corrected forward by 1h30m0s.\nAll 2 groups accept the wall clocks.\n"
	if code != shell.ExitOK || out != want {
		t.Errorf("code %d, %q %q", code, out, errs)
	}
	if !cmp.Equal(*asked, []string{"POST /accept-clock "}) {
		t.Errorf("asked %q", *asked)
	}
}

func TestOperatorsHearProblems(t *testing.T) {
	t.Parallel()
	addr, asked := fakeAdmin(t, map[string]any{
		"/remove": admin.Problem{Error: "node n1 is the only voter"}, "/leave": admin.Health{OK: true},
		"/transfer": admin.Problem{Error: "group 1 is not led by n1", Leader: "n2"},
	})
	for _, tt := range []struct {
		args   []string
		code   int
		stderr string
	}{
		{[]string{"cluster", "remove", "n1"}, shell.ExitFailed, "node n1 is the only voter"},
		{[]string{"cluster", "transfer", "--group", "1"}, shell.ExitFailed, "group 1 is not led by n1"},
		{[]string{"cluster", "members"}, shell.ExitFailed, "404"},
		{[]string{"cluster", "members", "--admin-token-file", "/nowhere"}, shell.ExitUsage, "--admin-token-file"},
		{[]string{"leave"}, shell.ExitOK, ""},
	} {
		code, _, errs := try(t, append(tt.args, "--admin", addr)...)
		if code != tt.code || !strings.Contains(errs, tt.stderr) {
			t.Errorf("%v: code %d, %q", tt.args, code, errs)
		}
	}
	if got := (*asked)[0]; got != "POST /remove?node=n1 " {
		t.Errorf("asked %q", got)
	}
}
