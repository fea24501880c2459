package membership

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Kind is a change of a group's configuration.
type Kind int

// The kinds of changes. AddFollower adds a non-voter: in this package, "follower" never means the Raft role. A Change of
// kind None may still have a Reason.
const (
	None Kind = iota
	AddFollower
	Promote
	Demote
	Remove
)

// String names the kind as logs show it.
func (k Kind) String() string {
	return [...]string{"none", "add as non-voter", "make voter", "make non-voter", "remove"}[k]
}

// Member is a replica in a group's configuration.
type Member struct {
	Server string // nodeID/incarnation
	Node   string
	Voter  bool
	// Behind is how many entries it lacks. This and the following fields are zero for the leader itself.
	Behind uint64
	// Contact is the time since its last reply, and negative if it has never replied.
	Contact time.Duration
	// OutOfService means that since that reply its node has rejected a request for it.
	OutOfService bool
	// Installing means that it is receiving a snapshot.
	Installing bool
	// Sent is how many of the Total bytes of that snapshot it has received.
	Sent, Total int64
	// Joining means that it lacks the latest configuration change, however few entries it is behind.
	Joining bool
}

// View is a group as its leader sees it.
type View struct {
	Leader string // node id
	// Leads is how long the leader has led. A replica's silence counts from no earlier than that.
	Leads   time.Duration
	Members []Member
	// Replicas maps each node ID to the server ID of the node's current replica.
	Replicas map[string]string
	Desired  Desired
	// Elsewhere is set only for the metadata group. It maps each node that is still in another group to one such group;
	// see removeUndesired.
	Elsewhere map[string]uint32
}

// Change is the next change of a group's configuration, or why there is none.
type Change struct {
	Kind   Kind
	Server string
	Reason string
}

// Step returns the next change that brings a group towards v.Desired. It adds replicas first, then promotes, and then
// demotes or removes, except that a node's old replica is removed before its new one is promoted. Only one voter
// changes at a time.
func Step(s Settings, v View) Change {
	for _, f := range []func(Settings, *View) Change{addMissingReplica, promoteCaughtUp, removeOrDemote} {
		if c := f(s, &v); c.Kind != None || c.Reason != "" {
			return c
		}
	}
	return Change{}
}

func (v *View) findMember(server string) *Member {
	for i := range v.Members {
		if v.Members[i].Server == server {
			return &v.Members[i]
		}
	}
	return nil
}

// addMissingReplica adds the replica of a desired node to the group, as a non-voter.
func addMissingReplica(_ Settings, v *View) Change {
	for _, id := range slices.Concat(v.Desired.Voters, v.Desired.Followers) {
		server := v.Replicas[id]
		if server != "" && v.findMember(server) == nil {
			return Change{AddFollower, server, "node " + id + " joined"}
		}
	}
	return Change{}
}

// promoteCaughtUp promotes a desired voter that has caught up. A node's new replica waits until its old one has lost
// its vote. The old one never replies again, so three nodes would have four voters and need all three live ones for a
// majority.
func promoteCaughtUp(s Settings, v *View) Change {
	waiting := ""
	for _, id := range v.Desired.Voters {
		m := v.findMember(v.Replicas[id])
		if m == nil || m.Voter || v.hasVote(id) {
			continue
		}
		if why := lagReason(s, m); why != "" {
			waiting = fmt.Sprintf("%s is not a voter yet: %s", m.Server, why)
			continue
		}
		return Change{Promote, m.Server, "node " + id + " has caught up"}
	}
	if waiting != "" && v.nothingToRemove() {
		return Change{Reason: waiting}
	}
	return Change{}
}

// hasVote reports whether any replica of a node has a vote.
func (v *View) hasVote(node string) bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool { return m.Node == node && m.Voter })
}

// nothingToRemove reports whether every member is the current replica of a desired node. Only then is a pending
// promotion reported as the reason for waiting, which would otherwise block a removal.
func (v *View) nothingToRemove() bool {
	for i := range v.Members {
		m := &v.Members[i]
		replaced := v.Replicas[m.Node] != "" && v.Replicas[m.Node] != m.Server
		if replaced || !v.Desired.Has(m.Node) {
			return false
		}
	}
	return true
}

// lagReason returns why a replica does not count as caught up, or "" if it does.
func lagReason(s Settings, m *Member) string {
	switch {
	case m.Installing:
		return "it is receiving a snapshot"
	case m.OutOfService:
		return "its replica is out of service"
	case m.Contact < 0:
		return "it has not replied yet"
	case m.Contact > s.Contact:
		return fmt.Sprintf("it last replied %v ago", m.Contact.Round(time.Millisecond))
	case m.Behind > s.Lag:
		return fmt.Sprintf("it is %d entries behind, at most %d are allowed", m.Behind, s.Lag)
	case m.Joining:
		return "it has not received the entry that added it"
	}
	return ""
}

// removeOrDemote removes a replica or a vote, unresponsive voters first. It never removes a vote if the responsive
// voters would then be no majority: the group would lose its leader, so the change could not be undone.
func removeOrDemote(s Settings, v *View) Change {
	changes, waiting := removeUndesired(s, v)
	changes = slices.Concat(removeReplaced(v), demoteSurplus(s, v), changes)
	slices.SortStableFunc(changes, func(a, b Change) int {
		_, withoutA := v.votersWithout(s, a.Server)
		_, withoutB := v.votersWithout(s, b.Server)
		return cmp.Compare(withoutB, withoutA)
	})
	kept := ""
	for _, c := range changes {
		voters, responsive := v.votersWithout(s, c.Server)
		if !v.findMember(c.Server).Voter || responsive > voters/2 {
			return c
		}
		kept = cmp.Or(kept, fmt.Sprintf("%s keeps its vote although %s: of the %d other voters only %d reply",
			c.Server, c.Reason, voters, responsive))
	}
	return Change{Reason: cmp.Or(kept, waiting)}
}

// votersWithout counts the voters other than server, and how many of them replied recently.
func (v *View) votersWithout(s Settings, server string) (voters, responsive int) {
	for i := range v.Members {
		m := &v.Members[i]
		if !m.Voter || m.Server == server {
			continue
		}
		voters++
		if !m.OutOfService && m.Contact >= 0 && m.Contact <= s.Contact {
			responsive++
		}
	}
	return voters, responsive
}

// removeReplaced returns the removals of old replicas whose nodes have a new replica in the group. The group has one
// voter fewer until the new replica has caught up, but loses nothing, because the old one never replies again.
func removeReplaced(v *View) (out []Change) {
	for i := range v.Members {
		m := &v.Members[i]
		current := v.Replicas[m.Node]
		if current != "" && current != m.Server && v.findMember(current) != nil {
			out = append(out, Change{Remove, m.Server, "node " + m.Node + " has a new replica, " + current})
		}
	}
	return out
}

// demoteSurplus returns the demotions of voters that should be non-voters, once all desired voters have their votes. A
// responsive voter keeps its vote while a node that is leaving the cluster has one, because that node may be terminated
// at any moment.
func demoteSurplus(s Settings, v *View) (out []Change) {
	leaving := slices.ContainsFunc(v.Members, func(m Member) bool { return m.Voter && !v.Desired.Has(m.Node) })
	for i := range v.Members {
		m := &v.Members[i]
		if leaving && !m.Offline(s) {
			continue
		}
		if m.Voter && slices.Contains(v.Desired.Followers, m.Node) && v.allDesiredVote() && m.Node != v.Leader {
			out = append(out, Change{Demote, m.Server, "node " + m.Node + " is to become a non-voter"})
		}
	}
	return out
}

// allDesiredVote reports whether there are desired voters and the current replica of each has a vote.
func (v *View) allDesiredVote() bool {
	for _, id := range v.Desired.Voters {
		if m := v.findMember(v.Replicas[id]); m == nil || !m.Voter {
			return false
		}
	}
	return len(v.Desired.Voters) > 0
}

// removeUndesired returns the removals of replicas whose nodes are not desired, and the reason why another removal must
// wait. Voters are removed only once all desired voters have their votes. The leader is not removed: it must transfer
// leadership first.
//
// A node leaves the metadata group last, because that group's rows tell it to transfer the other groups that it leads.
// Without them it would keep leading and never learn of its removal. A silent node is the exception, and is removed at
// once: it reads no rows, its vote is missing from the majority, and its replacement may take long to catch up in the
// other groups.
func removeUndesired(s Settings, v *View) (out []Change, waiting string) {
	leads := false
	for i := range v.Members {
		m := &v.Members[i]
		switch {
		case v.Desired.Has(m.Node) || len(v.Desired.Voters) == 0: // it stays, or there is no plan yet
		case m.Voter && !v.allDesiredVote(): // its replacement has no vote yet
		case m.Node == v.Leader:
			leads = true
		default:
			if group, ok := v.Elsewhere[m.Node]; ok && !v.isSilent(s, m) {
				waiting = fmt.Sprintf("node %s is leaving, but is still in group %d", m.Node, group)
				continue
			}
			out = append(out, Change{Remove, m.Server, "node " + m.Node + " is no longer in the cluster"})
		}
	}
	if leads {
		waiting = "the leader is leaving and must transfer leadership first"
	}
	return out, waiting
}

// isSilent reports whether a replica has not replied to this leader for Settings.Silence.
func (v *View) isSilent(s Settings, m *Member) bool {
	silence := v.Leads
	if m.Contact >= 0 {
		silence = min(silence, m.Contact)
	}
	return silence >= s.Silence
}
