package membership

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// modelTick is one round of the controller in the model.
const modelTick = 250 * time.Millisecond

// process is a node of the model.
type process struct {
	id                       string
	running, stopping, ready bool
	started, ended           time.Duration
	noticed                  time.Duration // when gossip reports the exit
}

// modelGroup is a Raft group whose configuration changes take effect at once.
type modelGroup struct {
	voter    map[string]bool          // all members
	caughtUp map[string]time.Duration // from when
	leader   string
	since    time.Duration // of the leader; without one, when the election ends
}

// model is a cluster under an autoscaler, in virtual time. It wires the decisions together as a node does.
type model struct {
	t       *testing.T
	rand    *rand.Rand
	s       Settings
	now     time.Duration
	nodes   map[string]*process // the registry
	groups  []*modelGroup
	desired Desired
	serial  int
	changes int
}

func newModel(t *testing.T, seed uint64) *model {
	t.Helper()
	m := &model{t: t, rand: rand.New(rand.NewPCG(seed, 0)), s: Settings{}.WithDefaults(), nodes: map[string]*process{}}
	for range 3 {
		p := m.launch()
		p.ready = true
		m.desired.Voters = append(m.desired.Voters, p.id)
	}
	slices.Sort(m.desired.Voters)
	for range 3 {
		g := &modelGroup{voter: map[string]bool{}, caughtUp: map[string]time.Duration{}}
		for _, id := range m.desired.Voters {
			g.voter[id] = true
		}
		m.groups = append(m.groups, g)
	}
	m.wait(time.Second)
	return m
}

func (m *model) between(least, most time.Duration) time.Duration {
	return least + time.Duration(m.rand.Int64N(int64(most-least)))
}

// launch starts a node whose id sorts anywhere among the others.
func (m *model) launch() *process {
	m.serial++
	p := &process{id: fmt.Sprintf("%c%d", 'a'+m.rand.IntN(26), m.serial), running: true, started: m.now}
	m.nodes[p.id] = p
	return p
}

func (m *model) exit(p *process) {
	p.running, p.ended, p.noticed = false, m.now, m.now+m.between(4*time.Second, 25*time.Second)
}

func (m *model) running() []*process {
	var out []*process
	for _, id := range slices.Sorted(maps.Keys(m.nodes)) {
		if m.nodes[id].running {
			out = append(out, m.nodes[id])
		}
	}
	return out
}

func (m *model) members(g *modelGroup) []Member {
	var out []Member
	for _, id := range slices.Sorted(maps.Keys(g.voter)) {
		member := Member{Server: id + "/a", Node: id, Voter: g.voter[id]}
		if p := m.nodes[id]; !p.running {
			member.Contact = m.now - p.ended
		}
		if m.now < g.caughtUp[id] {
			member.Behind = m.s.Lag + 1
		}
		out = append(out, member)
	}
	return out
}

// observed returns the nodes as the leader of group 0 sees them.
func (m *model) observed() []Node {
	var out []Node
	meta := m.members(m.groups[0])
	for _, id := range slices.Sorted(maps.Keys(m.nodes)) {
		p := m.nodes[id]
		n := Node{ID: id, Alive: true, For: m.now - p.started, Stopping: p.stopping, Lagging: !p.running}
		if !p.running && m.now >= p.noticed {
			n.Alive, n.For = false, m.now-p.noticed
		}
		n.Lagging = n.Lagging || !m.current(id)
		n.Observe(meta, m.now-m.groups[0].since)
		out = append(out, n)
	}
	return out
}

// current reports whether a node has caught up in every group.
func (m *model) current(id string) bool {
	return !slices.ContainsFunc(m.groups, func(g *modelGroup) bool {
		_, member := g.voter[id]
		return !member || m.now < g.caughtUp[id]
	})
}

func (m *model) tick() {
	m.now += modelTick
	for i, g := range m.groups {
		m.elect(i, g)
	}
	if m.groups[0].leader != "" {
		m.decide()
	}
	for _, g := range m.groups {
		if g.leader != "" && m.rand.IntN(2) == 0 { // the groups do not move in step
			m.step(g)
		}
	}
}

// elect checks the quorum of a group and replaces a leader that has exited.
func (m *model) elect(number int, g *modelGroup) {
	voters := 0
	var alive []string
	for _, member := range m.members(g) {
		if member.Voter {
			voters++
			if m.nodes[member.Node].running {
				alive = append(alive, member.Node)
			}
		}
	}
	if voters < m.s.MinVoters || len(alive) <= voters/2 {
		m.t.Fatalf("at %v group %d is %v, and of its voters %v run; desired: %v", m.now, number, g.voter, alive, m.desired)
	}
	switch {
	case g.leader == "" && m.now >= g.since:
		g.leader, g.since = alive[m.rand.IntN(len(alive))], m.now
	case g.leader != "" && !m.nodes[g.leader].running:
		g.leader, g.since = "", m.now+m.between(0, 3*time.Second)
	}
}

// decide is a round of the leader of group 0, with its replies to nodes that wait to be ready or to exit.
func (m *model) decide() {
	nodes := m.observed()
	m.desired = Plan(m.s, m.desired, nodes)
	settled := !slices.ContainsFunc(m.groups, func(g *modelGroup) bool { return !m.desired.Reached(m.members(g)) })
	for _, n := range nodes {
		member := func(g *modelGroup) bool { _, ok := g.voter[n.ID]; return ok }
		switch p := m.nodes[n.ID]; {
		case Forgets(m.s, m.desired, n) && !slices.ContainsFunc(m.groups, member):
			delete(m.nodes, n.ID)
		case !settled || !p.running:
		case p.stopping:
			m.exit(p)
		case !p.ready && m.current(n.ID):
			p.ready = slices.Contains(m.desired.Voters, n.ID) || !Expects(m.s, m.desired, nodes, n.ID)
		}
	}
}

func (m *model) step(g *modelGroup) {
	if !m.nodes[g.leader].running {
		return
	}
	v := View{Leader: g.leader, Leads: m.now - g.since, Members: m.members(g), Desired: m.desired, Replicas: map[string]string{}}
	for _, id := range slices.Concat(m.desired.Voters, m.desired.Followers) {
		v.Replicas[id] = id + "/a"
	}
	c := Step(m.s, v)
	if c.Kind == None {
		if to := Successor(m.s, v); to != "" && m.nodes[to].running {
			g.leader, g.since = to, m.now
		}
		return
	}
	m.changes++
	id := c.Server[:len(c.Server)-len("/a")]
	if id == g.leader {
		m.t.Fatalf("at %v the leader %s would %v itself", m.now, id, c.Kind)
	}
	g.voter[id] = c.Kind == Promote
	switch c.Kind {
	case AddFollower:
		g.caughtUp[id] = m.now + m.between(0, 8*time.Second)
	case Remove:
		delete(g.voter, id)
		delete(g.caughtUp, id)
	default:
	}
}

func (m *model) wait(d time.Duration) {
	for end := m.now + d; m.now < end; {
		m.tick()
	}
}

func (m *model) until(what string, limit time.Duration, done func() bool) {
	for end := m.now + limit; !done(); m.tick() {
		if m.now > end {
			m.t.Fatalf("at %v: waited %v for %s; desired: %v", m.now, limit, what, m.desired)
		}
	}
}

// grow starts nodes and waits until they are ready.
func (m *model) grow(count int) {
	for range count {
		m.launch()
	}
	m.until("readiness", 30*time.Second, func() bool {
		return !slices.ContainsFunc(m.running(), func(p *process) bool { return !p.ready })
	})
}

// shrink ends nodes at once, each by a kill with the given chance in percent, and waits as the safe pace demands.
func (m *model) shrink(count, kills int) {
	victims := m.running()
	m.rand.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
	victims = victims[:count]
	pause := time.Duration(0)
	for _, p := range victims {
		if m.rand.IntN(100) < kills {
			m.exit(p)
			pause = 30 * time.Second
		} else {
			p.stopping = true
		}
	}
	begin := m.now
	m.until("the exits", 20*time.Second, func() bool {
		return !slices.ContainsFunc(victims, func(p *process) bool { return p.running })
	})
	m.wait(pause - (m.now - begin))
}

// An autoscaler that ends a minority of the nodes at a time, and waits only for readiness, for exits and for 30 s
// after a kill, never costs a group its quorum. Afterwards the cluster consists of the running nodes alone.
func TestAutoscalerKeepsTheQuorum(t *testing.T) {
	t.Parallel()
	for seed := range uint64(18) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			m := newModel(t, seed)
			kills := []int{0, 30, 100}[seed%3]
			for range 25 {
				size := len(m.running())
				if size == 2 || (size < 7 && m.rand.IntN(2) == 0) {
					m.grow(1 + m.rand.IntN(2))
				} else {
					m.shrink(1+m.rand.IntN((min(size, m.s.MaxVoters)-1)/2), kills)
				}
			}
			m.grow(1)
			m.wait(90 * time.Second)
			size := len(m.running())
			for i, g := range m.groups {
				if len(g.voter) != size || !m.desired.Reached(m.members(g)) {
					t.Errorf("group %d is %v with %d nodes running; desired: %v", i, g.voter, size, m.desired)
				}
			}
			if len(m.nodes) != size || len(m.desired.Voters) != largestOdd(min(size, m.s.MaxVoters)) {
				t.Errorf("%d nodes run, %d are registered; desired: %v", size, len(m.nodes), m.desired)
			}
		})
	}
}

func TestRestartsOfThreeNodesChangeNoMembership(t *testing.T) {
	t.Parallel()
	m := newModel(t, 1)
	for _, p := range m.running() {
		p.stopping = true
		m.until("the exit", time.Second, func() bool { return !p.running })
		m.wait(time.Minute)
		p.running, p.stopping, p.started = true, false, m.now
		m.wait(5 * time.Second)
	}
	if m.changes != 0 {
		t.Errorf("%d changes of membership", m.changes)
	}
}

func TestStoppingVoterPassesItsVote(t *testing.T) {
	t.Parallel()
	s := Settings{}.WithDefaults()
	three, five := []string{"n1", "n2", "n3"}, []string{"n1", "n2", "n3", "n4", "n5"}
	for _, c := range []struct {
		name    string
		before  []string
		nodes   []string // n1 is stopping
		lagging string
		want    string
	}{
		{"nobody to take it", three, three, "", "[n1 n2 n3] []"},
		{"to a node that has just caught up", three, []string{"n1", "n2", "n3", "n4~"}, "", "[n2 n3 n4] [n1]"},
		{"not to one that lags", three, []string{"n1", "n2", "n3", "n4"}, "n4", "[n1 n2 n3] [n4]"},
		{"a dead voter is replaced first", three, []string{"n1", "n2", "n3-", "n4"}, "", "[n1 n2 n4] []"},
		{"five become three", five, five, "", "[n2 n3 n4] [n1 n5]"},
		{"without the one that lags", five, five, "n2", "[n3 n4 n5] [n1 n2]"},
		{"five stay five", five, []string{"n1", "n2", "n3", "n4", "n5", "n6~"}, "", "[n2 n3 n4 n5 n6] [n1]"},
	} {
		ns := nodes(c.nodes...)
		ns[0].Stopping = true
		for i := range ns {
			ns[i].Lagging = ns[i].ID == c.lagging
		}
		d := Plan(s, Desired{Voters: c.before}, ns)
		if got := fmt.Sprint(d.Voters, " ", d.Followers); got != c.want || !Plan(s, d, ns).Equal(d) {
			t.Errorf("%s: got %s and then %v, want %s", c.name, got, Plan(s, d, ns), c.want)
		}
	}
}

func TestAbsentNonVotersAreBounded(t *testing.T) {
	t.Parallel()
	s := Settings{}.WithDefaults()
	before, ns := Desired{Voters: []string{"n1", "n2", "n3"}}, nodes("n1", "n2", "n3")
	for i := range 100 {
		id := fmt.Sprint("x", i)
		before.Followers = append(before.Followers, id)
		ns = append(ns, Node{ID: id, For: time.Duration(i) * time.Millisecond})
	}
	if got := fmt.Sprint(Plan(s, before, ns).Followers); got != "[x0 x1 x2 x3 x4]" {
		t.Errorf("non-voters are %s, want the five that were seen last", got)
	}
}

func TestMajorityWithoutANode(t *testing.T) {
	t.Parallel()
	s := Settings{}.WithDefaults()
	for _, c := range []struct {
		members, node, stopping string
		healthy, needed         int
	}{
		{"n1V", "n1", "", 0, 1},
		{"n1V n2V n3V", "n1", "", 2, 2},
		{"n1V n2V n3S", "n3", "", 2, 2},
		{"n1V n2V n3S n4f", "n1", "", 1, 2},
		{"n1V n2V n3D", "n2", "", 1, 2},
		{"n1V n2V n3V", "n2", "n3", 1, 2},
		{"n1V n2V n3S n4f", "n4", "", 2, 2},
		{"n1V n2V n3V n4V n5N", "n2", "", 3, 3},
	} {
		got := Without(s, view(c.members, Desired{}).Members, c.node, map[string]string{c.stopping: "it is stopping"})
		if got.Healthy != c.healthy || got.Needed != c.needed {
			t.Errorf("%s without %s: %+v, want %d of %d", c.members, c.node, got, c.healthy, c.needed)
		}
	}
}

// Demoting n4 first would leave four voters, one of which may already be dead.
func TestLeavingVoterGoesBeforeAHealthyOneIsDemoted(t *testing.T) {
	t.Parallel()
	s := Settings{}.WithDefaults()
	v := view("n1V n2V n3V n4V n5V", Desired{Voters: []string{"n1", "n2", "n3"}, Followers: []string{"n4"}})
	if c := Step(s, v); c.Kind != Remove || c.Server != "n5/a" {
		t.Errorf("%v %s, want n5 removed", c.Kind, c.Server)
	}
	v.Elsewhere = map[string]uint32{"n5": 1}
	if c := Step(s, v); c.Kind != None {
		t.Errorf("%v %s while n5 waits for another group, want no change", c.Kind, c.Server)
	}
}
