package membership

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Settings bound the decisions. All nodes use the same.
type Settings struct {
	// MaxVoters is the maximum number of voters in a group. It is odd. Default 5.
	MaxVoters int
	// MinVoters is the number below which the voters are never reduced automatically. Default 3.
	MinVoters int
	// ReapAfter is how long a node may be absent before it is replaced. After twice as long it is forgotten. Default 15
	// s.
	ReapAfter time.Duration
	// Stable is how long a node must be alive before it becomes an additional voter. Default 5 s.
	Stable time.Duration
	// MaxStable bounds the longer time that a flapping node must be alive. Default 10 min.
	MaxStable time.Duration
	// Lag is how many entries behind a replica may be and count as caught up. Default 512.
	Lag uint64
	// Contact is the maximum age of a replica's last reply for it to count as caught up, or as part of the remaining
	// majority when another vote is removed. Default 2 s.
	Contact time.Duration
	// Silence is how long a leaving node must not have replied to the metadata leader before it is removed from the
	// metadata group without waiting for the other groups. Default 10 s.
	Silence time.Duration
	// Balance is how long a node must have led a group before it transfers the leadership to a node that leads fewer.
	// Default 10 s.
	Balance time.Duration
}

// WithDefaults returns s with its zero fields set.
func (s Settings) WithDefaults() Settings {
	s.MaxVoters = cmp.Or(s.MaxVoters, 5)
	s.MinVoters = cmp.Or(s.MinVoters, 3)
	s.ReapAfter = cmp.Or(s.ReapAfter, 15*time.Second)
	s.Stable = cmp.Or(s.Stable, 5*time.Second)
	s.MaxStable = cmp.Or(s.MaxStable, 10*time.Minute)
	s.Lag = cmp.Or(s.Lag, 512)
	s.Contact = cmp.Or(s.Contact, 2*time.Second)
	s.Silence = cmp.Or(s.Silence, 10*time.Second)
	s.Balance = cmp.Or(s.Balance, 10*time.Second)
	return s
}

// Node is the metadata leader's view of a node, and the input of Plan.
type Node struct {
	ID    string
	Alive bool
	// For is how long it has been alive or, if it is not alive, absent.
	For time.Duration
	// Flaps counts how often it failed lately.
	Flaps int
	// Leaving means that an operator or the node itself has asked for its removal.
	Leaving bool
	// Stopping means that it was asked to stop and may never return, so another node should take its vote.
	Stopping bool
	// Lagging means that it is unreachable, or has not caught up in the metadata group or in a uniform group.
	Lagging bool
	// Silent is how long it has not replied to the leader of the metadata group, whatever gossip says.
	Silent time.Duration
	// Leads counts the groups that it leads.
	Leads int
	// Zone is its failure domain. A node without one is its own zone.
	Zone string
}

// Desired lists the nodes that should be in the groups, as sorted node IDs. Followers are the non-voters.
type Desired struct {
	Voters    []string `json:"voters"`
	Followers []string `json:"followers,omitempty"`
	// Floor replaces Settings.MinVoters after an operator has allowed fewer voters. 0 means no override.
	Floor int `json:"floor,omitempty"`
}

// Equal reports whether d and o have the same voters, non-voters and floor.
func (d Desired) Equal(o Desired) bool {
	return slices.Equal(d.Voters, o.Voters) && slices.Equal(d.Followers, o.Followers) && d.Floor == o.Floor
}

// Has reports whether a node is desired as a voter or as a non-voter.
func (d Desired) Has(id string) bool {
	return slices.Contains(d.Voters, id) || slices.Contains(d.Followers, id)
}

// requiredUptime returns how long a node must have been alive to become a voter. It doubles with each recent failure.
func (s Settings) requiredUptime(n *Node) time.Duration {
	d := s.Stable
	for range n.Flaps {
		d *= 2
		if d >= s.MaxStable {
			return s.MaxStable
		}
	}
	return d
}

// largestOdd returns the largest odd number up to n, and at least 1.
func largestOdd(n int) int { return max(1, n-(n+1)%2) }

// nodeClasses groups the nodes by their fitness to be voters.
type nodeClasses struct {
	keep    []*Node  // voters that are alive or only briefly absent, the most useful first
	lost    []string // voters that are stopping or gone, those that still run first
	stable  []string // non-voters that have caught up and are stable
	recent  []string // non-voters that have caught up and are not stable yet
	lagging []string // non-voters that are stable and have not caught up
	healthy int      // nodes that are running and will stay
	absent  int      // voters in keep that are briefly absent
	byID    map[string]*Node
}

// Plan returns the next desired membership, given the previous one. There is always a voter, even if all nodes want to
// leave.
func Plan(s Settings, before Desired, nodes []Node) Desired {
	classes := s.classifyNodes(before, nodes)
	out := Desired{Voters: s.chooseVoters(before, &classes), Floor: before.Floor}
	if len(out.Voters) == 0 {
		return before
	}
	spare := slices.Clone(classes.stable)
	for _, n := range classes.keep { // voters that chooseVoters has dropped have caught up too
		if n.isSteady() {
			spare = append(spare, n.ID)
		}
	}
	out.Voters = spreadOverZones(out.Voters, spare, classes.byID)
	// Live nodes without a vote become non-voters. A briefly absent node stays one, because it may return.
	var absent []*Node
	for i := range nodes {
		switch n := &nodes[i]; {
		case n.Leaving || slices.Contains(out.Voters, n.ID):
		case n.Alive:
			out.Followers = append(out.Followers, n.ID)
		case before.Has(n.ID) && n.For < s.ReapAfter:
			absent = append(absent, n)
		}
	}
	// In a rapid series of replacements no leader lasts for ReapAfter, so the number is bounded as well.
	slices.SortFunc(absent, func(a, b *Node) int { return cmp.Or(cmp.Compare(a.For, b.For), cmp.Compare(a.ID, b.ID)) })
	for _, n := range absent[:min(len(absent), s.MaxVoters)] {
		out.Followers = append(out.Followers, n.ID)
	}
	slices.Sort(out.Voters)
	slices.Sort(out.Followers)
	return out
}

// Expects reports whether Plan will make a node a voter once the waiting times have passed, if that node stays
// healthy and nothing else changes.
func Expects(s Settings, before Desired, nodes []Node, id string) bool {
	later := slices.Clone(nodes)
	for i := range later {
		n := &later[i]
		if n.ID == id {
			*n = Node{ID: id, Alive: true, Leaving: n.Leaving, Zone: n.Zone}
		}
		n.For += max(s.Stable, s.ReapAfter)
	}
	return slices.Contains(Plan(s, before, later).Voters, id)
}

// Forgets reports whether the cluster may drop its records of a node that is in no group any more.
func Forgets(s Settings, desired Desired, n Node) bool {
	return !n.Alive && n.For >= 2*s.ReapAfter && !desired.Has(n.ID)
}

// isGone reports whether a node has been unavailable for long enough to lose its vote.
func (s Settings) isGone(n *Node) bool {
	longDead := !n.Alive && n.For >= s.ReapAfter
	return longDead || n.Silent >= max(s.ReapAfter, s.Silence)
}

// classifyNodes puts the voters of before, and the nodes that could become voters, into their classes.
func (s Settings) classifyNodes(before Desired, nodes []Node) nodeClasses {
	byID := make(map[string]*Node, len(nodes))
	out := nodeClasses{byID: byID}
	for i := range nodes {
		byID[nodes[i].ID] = &nodes[i]
	}
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		n := byID[id]
		if !n.Alive || n.Leaving || n.Stopping || s.isGone(n) {
			continue
		}
		out.healthy++
		switch stable := n.For >= s.requiredUptime(n); {
		case slices.Contains(before.Voters, id):
		case n.Lagging && stable:
			out.lagging = append(out.lagging, id)
		case n.Lagging:
		case stable:
			out.stable = append(out.stable, id)
		default:
			out.recent = append(out.recent, id)
		}
	}
	out.classifyVoters(s, before.Voters, byID)
	return out
}

// classifyVoters divides the current voters into keep and lost. Leaving voters are in neither.
func (out *nodeClasses) classifyVoters(s Settings, voters []string, byID map[string]*Node) {
	var running, gone []string
	for _, id := range voters {
		switch n := byID[id]; {
		case n != nil && n.Leaving:
		case n == nil || s.isGone(n) || (n.Stopping && !n.isResponsive()):
			gone = append(gone, id)
		case n.Stopping:
			running = append(running, id)
		default:
			out.keep = append(out.keep, n)
			if !n.Alive {
				out.absent++
			}
		}
	}
	out.lost = slices.Concat(running, gone)
	slices.SortStableFunc(out.keep, func(a, b *Node) int { return cmp.Compare(b.voterRank(), a.voterRank()) })
}

func (n *Node) isResponsive() bool { return n.Alive && !n.Lagging }

// voterRank ranks voters when there are too many. Keeping a leader saves a leadership transfer.
func (n *Node) voterRank() int {
	switch {
	case !n.Alive:
		return -2
	case n.Lagging:
		return -1
	default:
		return n.Leads
	}
}

// chooseVoters picks the voters in order of preference: the current voters to keep, then non-voters that have caught
// up. Only to stay at the floor does it also take lost voters, and then lagging non-voters. It uses four sizes:
//
//	floor    the voters are never reduced below it automatically
//	target   the size that the healthy nodes call for; only stable nodes are added to reach it
//	ceiling  the most voters that may stay; unlike target, it counts the voters that are briefly absent
//	seats    the current size, up to ceiling; a vacancy within it is filled even by a node that is not stable yet
//
// For example, with three voters of which one is stopping, and a new node that has just caught up, all four are 3. The new
// node takes the vacant seat at once. Without it, the stopping voter stays, because of the floor.
func (s Settings) chooseVoters(before Desired, nodes *nodeClasses) []string {
	floor := cmp.Or(before.Floor, s.MinVoters)
	target := largestOdd(min(s.MaxVoters, nodes.healthy))
	ceiling := max(floor, largestOdd(min(s.MaxVoters, nodes.healthy+nodes.absent))) // an absent voter may be back soon
	var voters []string
	// fill adds nodes from ids until there are size voters.
	fill := func(size int, ids []string) {
		voters = append(voters, ids[:max(0, min(len(ids), size-len(voters)))]...)
	}
	for _, n := range nodes.keep[:min(ceiling, len(nodes.keep))] {
		voters = append(voters, n.ID)
	}
	// A replacement need not be stable: any node that has caught up is better than a voter that is going or gone.
	seats := min(ceiling, len(nodes.keep)+len(nodes.lost))
	fill(max(target, seats), nodes.stable)
	fill(seats, nodes.recent)
	// The floor is capped by the previous number of voters: a cluster that never had three does not need three.
	fill(min(floor, len(before.Voters)), nodes.lost)
	fill(min(floor, len(before.Voters), target), nodes.lagging)
	if len(voters)%2 == 0 && len(voters) > floor && len(voters) > len(nodes.keep) {
		voters = voters[:len(voters)-1] // an even number tolerates no more than the odd one below it
	}
	return voters
}
