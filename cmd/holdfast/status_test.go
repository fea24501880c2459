package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestStatusMarksNodesAndCountsThoseThatMayFail(t *testing.T) {
	t.Parallel()
	groups := []replication.Status{{Members: []replication.Member{
		{Node: "n1", Voter: true}, {Node: "n2", Voter: true}, {Node: "n3", Voter: true}, {Node: "n4"},
	}}}
	up := func(id string) cluster.Reachability { return cluster.Reachability{ID: id, Reachable: true} }
	down := []string{"n2: it is stopping", "n3: it is unreachable"}
	for want, availability := range map[string]cluster.Availability{
		"n1 n2 n3 n4(non-voter)\n\nReachable nodes: 4 of 4.\n1 more node may fail.\n": {
			Majority: true, MayFail: 1, Nodes: []cluster.Reachability{up("n1"), up("n2"), up("n3"), up("n4")},
			Groups: []cluster.GroupAvailability{{Healthy: 3, Needed: 2}},
		},
		"n1 n2 n3(unreachable) n4(non-voter,unreachable)\n\nReachable nodes: 2 of 4 (unreachable: n3, n4).\n" +
			"No more nodes may fail. Group 0 needs 2 healthy voters and has 2 (n3: it is unreachable).\n": {
			Majority: true, Nodes: []cluster.Reachability{up("n1"), up("n2"), {ID: "n3"}, {ID: "n4"}},
			Groups: []cluster.GroupAvailability{{Healthy: 2, Needed: 2, Problems: down[1:]}},
		},
		"n1 n2(stopping) n3(unreachable) n4(non-voter)\n\nReachable nodes: 3 of 4 (unreachable: n3).\n" +
			"There is no majority. Group 1 needs 2 healthy voters and has 1 (n2: it is stopping; n3: it is unreachable).\n": {
			Nodes:  []cluster.Reachability{up("n1"), {ID: "n2", Reachable: true, Stopping: true}, {ID: "n3"}, up("n4")},
			Groups: []cluster.GroupAvailability{{Healthy: 2, Needed: 2}, {Group: 1, Healthy: 1, Needed: 2, Problems: down}},
		},
		"Group 0 has no voters yet. If this node has lost its data, ask a node that has not.\n": {
			Nodes: []cluster.Reachability{up("n1")}, Groups: []cluster.GroupAvailability{{Needed: 1}},
		},
	} {
		addr, _ := fakeAdmin(t, map[string]any{"/raft": groups, "/readyz": admin.Health{OK: true}, "/availability": availability})
		if code, out, errs := try(t, "cluster", "status", "--admin", addr); code != shell.ExitOK || !strings.Contains(out, want) {
			t.Errorf("code %d, %s\n%s\nwant:\n%s", code, errs, out, want)
		}
		_, out, _ := try(t, "cluster", "status", "--admin", addr, "--json")
		var got struct{ Availability cluster.Availability }
		if err := json.Unmarshal([]byte(out), &got); err != nil || !cmp.Equal(got.Availability, availability) {
			t.Errorf("--json: %v\n%s", err, out)
		}
	}
}

func TestStatusCheckFailsIfTheNodeDoesNotServe(t *testing.T) {
	t.Parallel()
	for serves, want := range map[bool]int{true: shell.ExitOK, false: shell.ExitFailed} {
		addr, _ := fakeAdmin(t, map[string]any{"/raft": []replication.Status{}, "/readyz": admin.Health{OK: serves}})
		for _, flags := range [][]string{{"--check"}, {"--check", "--json"}} {
			if code, out, errs := try(t, append([]string{"cluster", "status", "--admin", addr}, flags...)...); code != want || out == "" {
				t.Errorf("serves=%t %v: code %d, want %d: %q %q", serves, flags, code, want, out, errs)
			}
		}
	}
}

func TestStatusNamesFullDisks(t *testing.T) {
	t.Parallel()
	addr, _ := fakeAdmin(t, map[string]any{
		"/raft":    []replication.Status{{Leader: "n1"}, {Group: 1, Leader: "n1"}, {Group: 2, Leader: "n3"}},
		"/readyz":  admin.Health{OK: true},
		"/healthz": admin.Health{Reasons: []string{"low disk space in /data"}},
		"/availability": cluster.Availability{Nodes: []cluster.Reachability{
			{ID: "n1", LowDisk: true}, {ID: "n2", LowDisk: true}, {ID: "n3"},
		}},
	})
	want := "\nn1 is low on disk space, so these groups reject publishes: 1.\n" +
		"n2 is low on disk space, and would reject publishes as a leader.\n" +
		"A group also rejects publishes while a majority of its voters is low on disk space.\n" +
		"No archiver reports to the nodes, so the newest moments may not be restorable.\n" +
		"The node at " + addr + " serves, but has a problem: low disk space in /data.\n"
	if code, out, errs := try(t, "cluster", "status", "--admin", addr); code != shell.ExitOK || !strings.HasSuffix(out, want) {
		t.Errorf("code %d, %s\n%s\nwant:%s", code, errs, out, want)
	}
}

func TestStatusShowsPlacementAndMoves(t *testing.T) {
	t.Parallel()
	members := []replication.Member{{Node: "n1", Voter: true}, {Node: "n2", Voter: true}, {Node: "n3"}}
	addr, _ := fakeAdmin(t, map[string]any{
		"/raft": []replication.Status{{}}, "/readyz": admin.Health{OK: true},
		"/availability": cluster.Availability{
			Copies: 3, Notes: []string{"the nodes disagree on --copies"},
			Nodes: []cluster.Reachability{
				{ID: "n1", Zone: "a", Reachable: true, LowDisk: true, DiskUsed: 3 << 20, DiskFree: 1 << 20},
				{ID: "n2", Reachable: true, Stopping: true, Needed: "group 7 needs it"},
			},
			Groups: []cluster.GroupAvailability{
				{Healthy: 2, Needed: 2, Placement: &cluster.GroupPlacement{Leader: "n2"}},
				{Group: 7, Healthy: 1, Needed: 2, Placement: &cluster.GroupPlacement{
					State: placement.Open, Leader: "n1", Members: members, Streams: 12, Bytes: 2 << 20, Rate: 40, Missing: 1,
					Moves:   []cluster.CopyProgress{{From: "n2", To: "n3", Repair: true, Sent: 1 << 20, Total: 2 << 20}},
					Waiting: "no node has room",
				}},
				{Group: 9, Needed: 1, Placement: &cluster.GroupPlacement{State: placement.New, Missing: 3}},
			},
			StreamMoves: []record.MoveStatus{{Phase: record.MoveCopying, Percent: 30, MoveRow: record.MoveRow{
				From: 7, To: 8, Account: "$G", Streams: []string{"A\x1b", "B", "C", "D"}, Load: record.Load{Bytes: 1 << 10},
			}}},
		},
	})
	_, out, errs := try(t, "cluster", "status", "--admin", addr)
	out = strings.Join(strings.Fields(out), " ")
	for _, want := range []string{
		"n1 a up 3.0 MiB (75%) 7 n2 - stopping - 7", "7 open n1 12 2.0 MiB 40 n1 n2(stopping) n3(non-voter)",
		"these groups reject publishes: 7.", "keeps 3 copies of each stream. Group 7 lacks 1 copy.",
		"Group 7 is being copied to n3 in place of n2 (repair, for ", "): 50% of 2.0 MiB. Group 7 waits: no node has room. Moving",
		`"A\x1b", "B", "C" and 1 more of account "$G" from group 7 to group 8: copying, 30% of 1.0 KiB.`,
		"serve only with nodes that are stopping", "n2 cannot exit yet: group 7 needs it.", "Warning: the nodes disagree on --copies.",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("missing %q in %s %s", want, out, errs)
		}
	}
}
