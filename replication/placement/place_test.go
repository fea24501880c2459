package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// nineNodes returns a settled cluster with 90 equal streams, whose groups are large.
func nineNodes(t *testing.T, copies, zones int) *world {
	w := newWorld(t, copies, 9, zones, equalStreams(90, 12*mib))
	w.settle(10 * time.Minute)
	w.wantEven(9)
	w.replicaMoves, w.streamMoves = 0, 0
	return w
}

// fourNodes returns a cluster with one large group, on its first three nodes.
func fourNodes(t *testing.T) *world {
	w := newWorld(t, 3, 4, 0, equalStreams(1, 100*mib))
	w.settings.Grow = 24 * time.Hour
	w.settle(time.Minute)
	return w
}

func (w *world) wantVoters(group uint32, nodes ...int) {
	w.t.Helper()
	var want []string
	for _, i := range nodes {
		want = append(want, name(i))
	}
	if row := w.groups[group].row; !slices.Equal(row.Voters, want) {
		w.t.Fatalf("the row is %+v, want the voters %v", row, want)
	}
}

func (w *world) wantWaiting(text string) {
	w.t.Helper()
	if reasons := w.waiting(); !slices.ContainsFunc(reasons, func(s string) bool { return strings.Contains(s, text) }) {
		w.t.Fatalf("the groups wait for %q, want %q", reasons, text)
	}
}

func TestNothingChangesWithNoMoreNodesThanCopies(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 5, 5, 0, equalStreams(90, 40*mib))
	if w.run(time.Hour); len(w.groups) != 1 || !w.groups[1].row.Uniform || w.replicaMoves+w.streamMoves != 0 {
		t.Errorf("the rows are %+v", w.last.Rows)
	}
}

func TestNewNodesWaitForStabilityAndThenGetTheirShare(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 8, 0, equalStreams(90, 12*mib))
	w.run(50 * time.Second)
	w.join("")
	if w.run(55 * time.Second); w.replicaMoves+w.streamMoves != 0 {
		t.Fatal("data moved before the nodes were stable")
	}
	w.settle(5 * time.Minute)
	w.wantEven(9)
	for id, used := range w.used() {
		if used > 90*12*mib*4/10 {
			t.Errorf("%s holds %d MiB of 1080", id, used/mib)
		}
	}
	w.replicaMoves, w.streamMoves = 0, 0
	if w.run(30 * time.Minute); w.replicaMoves+w.streamMoves != 0 {
		t.Errorf("%d replicas and %d sets of streams moved in a settled cluster", w.replicaMoves, w.streamMoves)
	}
}

// The groups that were added before the last nodes joined are spread unevenly. They are empty, unlike the first group.
func TestReplicasAreEvenedOutWithEmptyGroups(t *testing.T) {
	t.Parallel()
	for early := 4; early < 9; early++ {
		w := newWorld(t, 3, early, 3, equalStreams(1, 1024*mib))
		w.run(tick)
		for _, n := range w.nodes {
			n.deaf = true // the new groups open only after the nodes count as stable
		}
		for w.run(tick); len(w.nodes) < 9; {
			w.join(fmt.Sprint("z", len(w.nodes)%3))
		}
		w.run(90 * time.Second)
		for _, n := range w.nodes {
			n.deaf = false
		}
		w.settle(10 * time.Minute)
		w.wantEven(9)
		w.wantVoters(1, 0, 1, 2)
	}
}

func TestGroupsOpenBeforeThereAreStreams(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 6, 3, nil)
	w.run(4 * tick)
	if w.wantEven(6); slices.ContainsFunc(w.last.Rows, func(r Row) bool { return r.State != Open }) {
		t.Errorf("the rows are %+v", w.last.Rows)
	}
}

func TestSmallStreamsStayInTheirGroup(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 9, 0, equalStreams(4, 1))
	if w.settle(5 * time.Minute); w.streamMoves != 0 {
		t.Error("small streams were moved")
	}
}

func TestABusyQueueGetsAGroupToItself(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 9, 0, append(slices.Repeat([]Load{{Rate: 100}}, 89), Load{Rate: 8900}))
	w.settle(20 * time.Minute)
	for _, g := range w.groups {
		if load := g.load(); load.Rate >= 8900 && load.Units != 1 {
			t.Errorf("the busy queue shares its group with %d others", load.Units-1)
		}
	}
}

func TestStreamsMoveFrom115To105Percent(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 4, 0, equalStreams(4, 1))
	w.settle(5 * time.Minute)
	for _, g := range w.groups {
		g.streams = equalStreams(1000, mib)
	}
	w.groups[1].streams = equalStreams(1200, mib) // 114% of the mean
	if w.run(5 * time.Minute); w.streamMoves != 0 {
		t.Fatal("streams moved below the threshold")
	}
	w.groups[1].streams = equalStreams(1240, mib) // 117%
	w.settle(5 * time.Minute)
	if units := w.groups[1].load().Units; units > 1060*105/100 || units < 1060 {
		t.Errorf("the group keeps %d streams; the mean is 1060", units)
	}
}

func TestSixOfNineNodesStopAtOnce(t *testing.T) {
	t.Parallel()
	w := nineNodes(t, 3, 0)
	for i := 3; i < 9; i++ {
		w.nodes[name(i)].stopping = true
	}
	w.run(time.Minute)
	for i := 3; i < 9; i++ {
		if !w.survives(name(i)) {
			t.Fatalf("%s is still needed: %+v", name(i), w.last.Rows)
		}
		w.kill(name(i))
	}
	if w.run(8 * time.Minute); len(w.groups) != 9 || w.streamMoves != 0 {
		t.Fatalf("%d groups and %d stream moves before the surplus was ten minutes old", len(w.groups), w.streamMoves)
	}
	w.run(5 * time.Minute)
	w.wantEven(1)
	if g := w.groups[1]; len(g.streams) != 90 || !g.row.Uniform {
		t.Errorf("%d streams in %+v", len(g.streams), g.row)
	}
}

func TestStoppingNodesKeepTheCopiesThatDoNotFit(t *testing.T) {
	t.Parallel()
	w := nineNodes(t, 3, 0)
	for i := range 9 {
		w.nodes[name(i)].disk, w.nodes[name(i)].stopping = 800*mib, i >= 3
	}
	w.run(5 * time.Minute)
	w.wantWaiting("no node has the disk space to take the copy on")
	for id, used := range w.used() {
		if used > 760*mib {
			t.Errorf("%s was filled to %d MiB", id, used/mib)
		}
	}
	for _, g := range w.groups {
		if !slices.ContainsFunc(g.voters(), func(id string) bool { return !w.nodes[id].stopping }) {
			t.Errorf("group %d has no copy that stays, while others have several", g.row.Group)
		}
	}
}

func TestAZoneIsLostAndReturns(t *testing.T) {
	t.Parallel()
	for _, copies := range []int{3, 5} {
		w := nineNodes(t, copies, 3)
		for i := 0; i < 9; i += 3 {
			if !w.survives(name(i)) {
				t.Fatalf("a group depends on the zone of %s", name(i))
			}
			w.kill(name(i))
		}
		w.run(time.Minute)
		for _, g := range w.groups {
			if len(slices.DeleteFunc(g.voters(), func(id string) bool { return !w.runs(id) })) != copies {
				t.Fatalf("group %d was not repaired: %v", g.row.Group, g.members)
			}
		}
		for i := 0; i < 9; i += 3 {
			w.revive(name(i))
		}
		w.settle(5 * time.Minute)
		w.wantEven(9)
	}
}

func TestAReturningNodeCancelsItsReplacement(t *testing.T) {
	t.Parallel()
	w := fourNodes(t)
	w.nodes[name(3)].deaf = true
	w.kill(name(2))
	w.run(goneAfter - tick)
	w.wantVoters(1, 0, 1, 2)
	w.step()
	w.wantVoters(1, 0, 1, 3)
	w.revive(name(2))
	w.step()
	w.wantVoters(1, 0, 1, 2)
}

func TestALargeGroupWaitsForARestartUnlessItHasASecondProblem(t *testing.T) {
	t.Parallel()
	w := fourNodes(t)
	w.nodes[name(2)].stopping = true
	w.run(time.Minute)
	w.wantVoters(1, 0, 1, 2)
	w.nodes[name(1)].stopping = true
	w.step()
	w.wantVoters(1, 0, 2, 3)
	w.wantWaiting("no node can take the copy on " + name(2))
}

func TestAStuckCopyIsTriedElsewhere(t *testing.T) {
	t.Parallel()
	w := fourNodes(t)
	w.join("")
	w.nodes[name(3)].deaf = true
	w.kill(name(2))
	w.run(2 * time.Minute)
	w.wantVoters(1, 0, 1, 3)
	w.run(time.Minute)
	w.wantVoters(1, 0, 1, 4)
}

func TestAVoterIsReplacedIfItIsOutOfServiceButNotIfItLags(t *testing.T) {
	t.Parallel()
	for lagging, wantMoves := range map[bool]int{true: 0, false: 1} {
		w := fourNodes(t)
		in, out := w.input(), w.last
		in.Groups[0].Members[2].Healthy, in.Groups[0].Members[2].Lagging = false, lagging
		for range 3 {
			out = Place(w.settings.WithDefaults(), in, out.Memory)
			in.Now = in.Now.Add(time.Minute)
		}
		if moves := out.Rows[0].Moves; len(moves) != wantMoves {
			t.Errorf("lagging %v: the moves are %+v", lagging, moves)
		}
	}
}

func TestANodeThatTakesNoReplicasBlocksNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 6, 0, equalStreams(60, 12*mib))
	w.nodes[name(5)].deaf = true
	w.run(8 * time.Minute)
	if w.last.LastGroup <= 6 || len(w.groups) != 6 {
		t.Fatalf("the rows are %+v", w.last.Rows)
	}
	for _, g := range w.groups {
		if g.row.State != Open || len(g.streams) > 11 {
			t.Errorf("%d streams in %+v", len(g.streams), g.row)
		}
	}
}

func TestAFullDiskIsRelievedWithoutWaiting(t *testing.T) {
	t.Parallel()
	w := fourNodes(t)
	w.nodes[name(0)].disk, w.nodes[name(3)].disk = 110*mib, 120*mib
	w.run(time.Minute)
	w.wantVoters(1, 0, 1, 2) // the other node would be 83% full
	w.join("")
	w.step()
	w.wantVoters(1, 1, 2, 4)
}

func TestARepairMakesRoomIfOnlyItsOwnNodesHaveSpace(t *testing.T) {
	t.Parallel()
	w := fourNodes(t)
	for i, disk := range []int64{150, 150, 260, 400} {
		w.nodes[name(i)].disk = disk * mib
	}
	second := &simGroup{
		row:    Row{Group: 2, State: Open, Voters: []string{name(2), name(3)}},
		leader: name(3), members: map[string]bool{name(2): true, name(3): true}, streams: equalStreams(1, 100*mib),
	}
	w.groups[2], w.last.LastGroup = second, 2
	w.repairOnly = true // as after a restore
	w.settle(5 * time.Minute)
	w.wantVoters(1, 1, 2, 3)
	w.wantVoters(2, 0, 2, 3)
	if waiting := w.waiting(); len(waiting) > 0 {
		t.Errorf("groups still wait: %q", waiting)
	}
}

func TestANodeThatIsBehindRelievesNoOther(t *testing.T) {
	t.Parallel()
	for healthy, wantMoves := range map[bool]int{true: 1, false: 0} {
		w := newWorld(t, 3, 6, 0, equalStreams(6, 100*mib))
		w.settle(10 * time.Minute)
		in := w.input()
		full := in.Groups[0].Row.Voters[0]
		for i := range in.Nodes {
			if in.Nodes[i].ID == full {
				in.Nodes[i].Disk = Disk{Used: 300 * mib}
			}
		}
		for _, g := range in.Groups {
			for i := range g.Members {
				g.Members[i].Healthy = healthy || g.Row.Has(full)
			}
		}
		moves := 0
		for _, row := range Place(Settings{}.WithDefaults(), in, w.last.Memory).Rows {
			moves += len(row.Moves)
		}
		if moves != wantMoves {
			t.Errorf("the other groups are healthy: %t; %d copies start, want %d", healthy, moves, wantMoves)
		}
	}
}

func TestNewNodesRelieveANearlyFullCluster(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{4, 5, 6, 9} {
		w := newWorld(t, 3, nodes, 0, equalStreams(90, 100*mib))
		for _, n := range w.nodes {
			n.disk = 10_000 * mib
		}
		w.settle(20 * time.Minute)
		for id, used := range w.used() {
			if used > 8000*mib {
				t.Errorf("with %d nodes, %s still holds %d MiB", nodes, id, used/mib)
			}
		}
	}
}

func TestAStreamDoesNotMoveToDisksThatItWouldFill(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 6, 0, equalStreams(2, 1000*mib))
	for i := 3; i < 6; i++ {
		w.nodes[name(i)].disk = 1100 * mib
	}
	if w.run(10 * time.Minute); w.streamMoves != 0 {
		t.Errorf("%d stream moves among %+v", w.streamMoves, w.last.Rows)
	}
}

func TestTheLoadFromTheEndOfAMoveIsNotTrusted(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, 4, 0, equalStreams(4, 1))
	w.settle(5 * time.Minute)
	w.groups[1].streams = equalStreams(40, 100*mib)
	in, out := w.input(), w.last
	for _, want := range []int{1, 0, 1} {
		in.Now = in.Now.Add(2 * time.Minute)
		out = Place(Settings{}.WithDefaults(), in, out.Memory)
		if len(out.StreamMoves) != want {
			t.Fatalf("got the moves %+v, want %d", out.StreamMoves, want)
		}
	}
}

func TestOnlyRepairsWhileTheNodesDisagree(t *testing.T) {
	t.Parallel()
	w := nineNodes(t, 3, 0)
	w.repairOnly = true
	w.join("")
	if w.run(time.Hour); len(w.groups) != 9 || w.replicaMoves+w.streamMoves != 0 {
		t.Fatalf("the rows are %+v", w.last.Rows)
	}
	w.kill(name(0))
	if w.run(time.Minute); w.replicaMoves != 3 {
		t.Errorf("%d copies replaced the three that were lost", w.replicaMoves)
	}
}

func TestTheNumberOfCopiesChanges(t *testing.T) {
	t.Parallel()
	w := nineNodes(t, 3, 3)
	for _, copies := range []int{5, 3} {
		w.copies = copies
		w.settle(5 * time.Minute)
		w.wantEven(9)
	}
	w.copies = 0
	w.run(20 * time.Minute)
	if g := w.groups[1]; len(w.groups) != 1 || len(g.members) != 9 || len(g.streams) != 90 {
		t.Errorf("with all copies the rows are %+v", w.last.Rows)
	}
}

func TestARetiringGroupOpensAgain(t *testing.T) {
	t.Parallel()
	w := nineNodes(t, 3, 0)
	w.kill(name(8))
	for !slices.ContainsFunc(w.last.Rows, func(r Row) bool { return r.State == Retiring }) {
		if w.step(); w.now.Sub(w.nodes[name(8)].diedAt) > time.Hour {
			t.Fatal("no group retires")
		}
	}
	w.revive(name(8))
	w.settle(10 * time.Minute)
	if w.wantEven(9); w.last.LastGroup != 9 {
		t.Errorf("the last group is %d", w.last.LastGroup)
	}
}
