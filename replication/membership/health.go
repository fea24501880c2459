package membership

import (
	"cmp"
	"slices"
	"time"
)

// Problem says why a replica is not healthy and caught up, or returns "" if it is.
func (m *Member) Problem(s Settings) string { return lagReason(s, m) }

// Offline reports whether a replica has stopped replying to its leader.
func (m *Member) Offline(s Settings) bool {
	return m.OutOfService || m.Contact < 0 || m.Contact > s.Contact
}

// Reached reports whether the voters of a group are exactly the desired ones.
func (d Desired) Reached(members []Member) bool {
	var voters []string
	for i := range members {
		if members[i].Voter {
			voters = append(voters, members[i].Node)
		}
	}
	slices.Sort(voters)
	return slices.Equal(voters, d.Voters)
}

// Successor returns the node that should take over from a leader that will lose its vote: a voter that has caught up
// and stays a voter. It returns "" if the leader keeps its vote, or if there is no such node yet.
func Successor(s Settings, v View) string {
	if slices.Contains(v.Desired.Voters, v.Leader) {
		return ""
	}
	fit := slices.DeleteFunc(slices.Clone(v.Members), func(m Member) bool {
		return !m.Voter || !slices.Contains(v.Desired.Voters, m.Node) || lagReason(s, &m) != ""
	})
	if len(fit) == 0 {
		return ""
	}
	return slices.MinFunc(fit, func(a, b Member) int {
		return cmp.Or(cmp.Compare(a.Behind, b.Behind), cmp.Compare(a.Contact, b.Contact))
	}).Node
}

// A Margin describes the majority of a group without one node.
type Margin struct {
	// Needed is the majority of all voters. Healthy counts the other voters that are healthy and caught up.
	Needed, Healthy int
	// Problems names each other voter that does not count, with the reason.
	Problems []string
}

// Without returns the majority that is left to a group if a node stops and keeps its vote. unavailable holds the
// nodes that must not be counted on although they replied to the leader recently, each with the reason.
func Without(s Settings, members []Member, node string, unavailable map[string]string) Margin {
	var out Margin
	voters := 0
	for i := range members {
		m := &members[i]
		if !m.Voter {
			continue
		}
		voters++
		switch problem := cmp.Or(unavailable[m.Node], lagReason(s, m)); {
		case m.Node == node:
		case problem == "":
			out.Healthy++
		default:
			out.Problems = append(out.Problems, m.Node+": "+problem)
		}
	}
	out.Needed = voters/2 + 1
	return out
}

// Observe corrects n.For and n.Silent, which come from gossip, with the metadata leader's view. members are the replicas of
// the metadata group, and leads is how long the leader has led; earlier time does not count. Gossip takes seconds to notice
// a failure, so the absence of a member counts from its last reply.
func (n *Node) Observe(members []Member, leads time.Duration) {
	silent, member := leads, false
	for i := range members {
		if m := &members[i]; m.Node == n.ID {
			member = true
			if m.Contact >= 0 {
				silent = min(silent, m.Contact)
			}
		}
	}
	switch {
	case n.Alive:
		n.For = min(n.For, leads)
		if member {
			n.Silent = min(silent, n.For)
		}
	case member:
		n.For = silent
	}
}
