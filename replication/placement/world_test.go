package placement

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"
)

const (
	tick      = 5 * time.Second
	goneAfter = 15 * time.Second
	mib       = 1 << 20
)

type simNode struct {
	zone     string
	disk     int64     // its capacity; 0 = unknown
	diedAt   time.Time // zero while it runs
	stopping bool
	replaced bool // it never returns
	deaf     bool // it accepts no copies
}

type simGroup struct {
	row     Row
	leader  string
	members map[string]bool // node to whether it votes
	streams []Load
}

func (g *simGroup) load() (sum Load) {
	for _, s := range g.streams {
		sum.Bytes, sum.Rate, sum.Units = sum.Bytes+s.Bytes, sum.Rate+s.Rate, sum.Units+1
	}
	return sum
}

func (g *simGroup) voters() (ids []string) {
	for id, votes := range g.members {
		if votes {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// A world is a model of a cluster that follows the rows of Place in virtual time, and checks each of its results. A copy
// takes one tick to be added, and another to replace its source.
type world struct {
	settings Settings
	t        testing.TB
	copies   int
	now      time.Time
	nodes    map[string]*simNode
	groups   map[uint32]*simGroup
	last     Result

	repairOnly bool
	// replicaMoves and streamMoves count those that have started.
	replicaMoves, streamMoves int
	changed                   bool // in the last tick
}

// newWorld returns a cluster whose one group is on its first nodes and has the given streams. Nodes take turns in zones.
func newWorld(t testing.TB, copies, nodes, zones int, streams []Load) *world {
	w := &world{t: t, copies: copies, now: time.Unix(1e9, 0), nodes: map[string]*simNode{}, last: Result{LastGroup: 1}}
	first := &simGroup{row: Row{Group: 1, State: Open, Uniform: true}, members: map[string]bool{}, streams: streams}
	for i := range nodes {
		zone := ""
		if zones > 0 {
			zone = fmt.Sprint("z", i%zones)
		}
		if id := w.join(zone); i < copies {
			first.members[id] = true
		}
	}
	first.row.Voters = first.voters()
	w.groups = map[uint32]*simGroup{1: first}
	return w
}

func equalStreams(count int, bytes int64) []Load { return slices.Repeat([]Load{{Bytes: bytes}}, count) }

func name(i int) string { return fmt.Sprintf("n%04d", i) }

func (w *world) join(zone string) string {
	id := name(len(w.nodes))
	w.nodes[id] = &simNode{zone: zone}
	return id
}

func (w *world) runs(id string) bool { return w.nodes[id].diedAt.IsZero() }
func (w *world) kill(id string)      { w.nodes[id].diedAt = w.now }
func (w *world) revive(id string)    { w.nodes[id].diedAt, w.nodes[id].stopping = time.Time{}, false }

func (w *world) used() map[string]int64 {
	used := make(map[string]int64)
	for _, g := range w.groups {
		bytes := g.load().Bytes
		for id := range g.members {
			used[id] += bytes
		}
	}
	return used
}

func (w *world) input() Cluster {
	c := Cluster{Now: w.now, Copies: w.copies, MinGroups: 1, LastGroup: w.last.LastGroup, RepairOnly: w.repairOnly}
	used := w.used()
	for _, id := range slices.Sorted(maps.Keys(w.nodes)) {
		n := w.nodes[id]
		in := Node{ID: id, Zone: n.zone, Ready: w.runs(id), Stopping: n.stopping}
		if n.disk > 0 {
			in.Disk = Disk{Used: used[id], Free: max(0, n.disk-used[id])}
		}
		in.Gone = !w.runs(id) && w.now.Sub(n.diedAt) >= goneAfter
		switch {
		case in.Gone:
		case len(c.Voters) < 5:
			c.Voters = append(c.Voters, id)
		default:
			c.Followers = append(c.Followers, id)
		}
		c.Nodes = append(c.Nodes, in)
	}
	for _, number := range slices.Sorted(maps.Keys(w.groups)) {
		g := w.groups[number]
		in := Group{Row: g.row}
		if load := g.load(); g.leader != "" && w.runs(g.leader) {
			in.Leader, in.Load, in.Data, in.Size = g.leader, &load, load.Bytes, load.Bytes
			in.Empty = g.row.State == Retiring && load.Units == 0
			for _, id := range slices.Sorted(maps.Keys(g.members)) {
				votes := g.members[id]
				in.Members = append(in.Members, Member{Node: id, Voter: votes, Healthy: votes && w.runs(id)})
			}
		}
		c.Groups = append(c.Groups, in)
	}
	return c
}

func (w *world) step() {
	w.t.Helper()
	w.now, w.changed = w.now.Add(tick), false
	in := w.input()
	out := Place(w.settings.WithDefaults(), in, w.last.Memory)
	w.check(&in, &out)
	groups := make(map[uint32]*simGroup, len(out.Rows))
	for _, row := range out.Rows {
		g := w.groups[row.Group]
		if g == nil {
			g = &simGroup{members: map[string]bool{row.Founder: true}}
		}
		w.changed = w.changed || !row.Equal(g.row) || len(row.Moves) > 0
		g.row, groups[row.Group] = row, g
		w.follow(g)
	}
	for number, g := range w.groups {
		if groups[number] == nil && len(g.streams) > 0 {
			w.t.Fatalf("group %d was retired with %d streams", number, len(g.streams))
		}
	}
	w.groups, w.last = groups, out
	for _, m := range out.StreamMoves {
		w.moveStreams(m)
	}
}

// check verifies what must hold after every round.
func (w *world) check(in *Cluster, out *Result) {
	w.t.Helper()
	leaders := make(map[uint32]string, len(in.Groups))
	for i := range in.Groups {
		leaders[in.Groups[i].Row.Group] = in.Groups[i].Leader
	}
	receiving, started := make(map[Move]int), make(map[Move]bool)
	for _, row := range out.Rows {
		g := w.groups[row.Group]
		switch {
		case len(slices.Compact(slices.Clone(row.Voters))) != len(row.Voters):
			w.t.Fatalf("a node is listed twice in %+v", row)
		case !row.Uniform && len(row.Voters) < max(w.copies, minCopies) && (g == nil || len(row.Voters) < len(g.voters())):
			w.t.Fatalf("too few voters in %+v", row)
		case g == nil && (row.Group <= in.LastGroup || row.Group > out.LastGroup || row.State != New):
			w.t.Fatalf("after group %d comes %+v", in.LastGroup, row)
		case g == nil:
			continue
		case g.row.State == New && row.State != New && len(g.voters()) < len(g.row.Voters):
			w.t.Fatalf("group %d opened with the voters %v", row.Group, g.voters())
		case leaders[row.Group] == "" && !row.Uniform && !slices.Equal(row.Voters, g.row.Voters):
			w.t.Fatalf("group %d has no leader, but changed from %v to %v", row.Group, g.row.Voters, row.Voters)
		}
		for _, m := range row.Moves {
			key := Move{To: m.To, Repair: m.Repair}
			if !g.members[m.To] && leaders[row.Group] != "" && !w.nodes[m.To].deaf {
				receiving[key]++
			}
			if !m.Since.Equal(w.now) || slices.Contains(g.row.Voters, m.To) {
				continue
			}
			w.replicaMoves, started[key] = w.replicaMoves+1, true
			if !w.runs(m.To) || w.nodes[m.To].stopping {
				w.t.Fatalf("group %d is copied to %s, which is down or stopping", row.Group, m.To)
			}
		}
	}
	for key := range started {
		count := receiving[key]
		parallelMoves := count > 1 && !key.Repair
		if count > maxRepairs || parallelMoves {
			w.t.Fatalf("%d copies at once of the kind %+v", count, key)
		}
	}
}

// follow does what a group's replicas do in one tick.
func (w *world) follow(g *simGroup) {
	running := slices.DeleteFunc(g.voters(), func(id string) bool { return !w.runs(id) })
	if len(running) <= len(g.voters())/2 {
		g.leader = ""
		return
	}
	for _, id := range slices.Concat(g.row.Voters, g.row.Followers) {
		if votes, member := g.members[id]; w.runs(id) && !w.nodes[id].deaf && !votes {
			g.members[id] = member
		}
	}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		if !g.row.Has(id) && (!g.members[id] || len(g.voters()) > max(len(g.row.Voters), minCopies)) {
			delete(g.members, id)
		}
	}
	before := g.leader
	g.leader = ""
	for _, id := range slices.Concat([]string{g.row.Leader, before}, g.voters()) {
		if g.leader == "" && g.members[id] && w.runs(id) {
			g.leader = id
		}
	}
	w.changed = w.changed || g.leader != before
}

// moveStreams moves up to 64 streams. To shed load it takes only those that lower the larger of the two loads.
func (w *world) moveStreams(m StreamMove) {
	from, to := w.groups[m.From], w.groups[m.To]
	if to.row.State != Open {
		w.t.Fatalf("streams move to %+v", to.row)
	}
	size := func(l Load) float64 {
		if m.Bytes > 0 {
			return float64(l.Bytes)
		}
		return l.Rate
	}
	left, gap, moved := float64(m.Bytes)+m.Rate, size(from.load())-size(to.load()), 0
	space := cmp.Or(m.MaxBytes, math.MaxInt64)
	from.streams = slices.DeleteFunc(from.streams, func(s Load) bool {
		skips := !m.All && (left <= 0 || size(s) >= gap || size(s) == 0)
		if moved == 64 || skips || s.Bytes > space {
			return false
		}
		space -= s.Bytes
		left, gap, moved, to.streams = left-size(s), gap-2*size(s), moved+1, append(to.streams, s)
		return true
	})
	if moved > 0 {
		w.streamMoves, w.changed = w.streamMoves+1, true
	}
}

func (w *world) run(d time.Duration) {
	w.t.Helper()
	for range d / tick {
		w.step()
	}
}

// settle runs until nothing has changed for longer than the stability wait, and fails after limit.
func (w *world) settle(limit time.Duration) {
	w.t.Helper()
	start := w.now
	for lastChange := start; w.now.Sub(lastChange) <= time.Minute+goneAfter; {
		if w.step(); w.changed {
			lastChange = w.now
		}
		if lastChange.Sub(start) > limit {
			w.t.Fatalf("the placement still changes after %v", limit)
		}
	}
}

// wantEven checks the number of groups, their copies and zones, and the balance of replicas and leaders.
func (w *world) wantEven(groups int) {
	w.t.Helper()
	if len(w.groups) != groups {
		w.t.Fatalf("%d groups, want %d", len(w.groups), groups)
	}
	holds, leads, byZone := make(map[string]int), make(map[string]int), make(map[string][]int)
	for id, n := range w.nodes {
		if w.runs(id) {
			byZone[n.zone] = nil
		}
	}
	for _, g := range w.groups {
		perZone := make(map[string]int)
		for _, id := range g.voters() {
			holds[id]++
			perZone[w.nodes[id].zone]++
		}
		leads[g.leader]++
		_, unzoned := byZone[""]
		crowded := !unzoned && slices.Max(slices.Collect(maps.Values(perZone))) > (w.copies+len(byZone)-1)/len(byZone)
		if !slices.Equal(g.voters(), g.row.Voters) || len(g.members) != w.copies || crowded ||
			slices.ContainsFunc(g.voters(), func(id string) bool { return !w.runs(id) }) {
			w.t.Fatalf("group %+v has the members %v in the zones %v", g.row, g.members, perZone)
		}
	}
	for id, n := range w.nodes {
		if w.runs(id) {
			byZone[n.zone] = append(byZone[n.zone], holds[id])
		}
		if leads[id] > 1 {
			w.t.Errorf("%s leads %d groups", id, leads[id])
		}
	}
	for zone, counts := range byZone {
		if slices.Max(counts) > slices.Min(counts)+1 {
			w.t.Errorf("nodes of the zone %q hold from %d to %d replicas", zone, slices.Min(counts), slices.Max(counts))
		}
	}
}

func (w *world) waiting() (reasons []string) {
	for _, row := range w.last.Rows {
		if row.Waiting != "" {
			reasons = append(reasons, row.Waiting)
		}
	}
	return reasons
}
