package membership

import (
	"cmp"
	"fmt"
	"slices"
)

// Gone reports whether a node has been unavailable for long enough to be replaced.
func (s Settings) Gone(n *Node) bool { return s.isGone(n) }

// StepPlaced is Step for a group whose voters Place has chosen. It removes a replaced voter as soon as there is one voter
// too many, even while other copies are in progress, and never takes the group below Settings.MinVoters.
func StepPlaced(s Settings, v View) Change {
	voters := 0
	var surplus []Member
	for _, m := range v.Members {
		if !m.Voter {
			continue
		}
		voters++
		if !v.Desired.Has(m.Node) && m.Node != v.Leader {
			surplus = append(surplus, m)
		}
	}
	if voters > max(len(v.Desired.Voters), s.MinVoters) && len(surplus) > 0 {
		m := slices.MaxFunc(surplus, func(a, b Member) int {
			_, withoutA := v.votersWithout(s, a.Server)
			_, withoutB := v.votersWithout(s, b.Server)
			return cmp.Compare(withoutA, withoutB)
		})
		if others, responsive := v.votersWithout(s, m.Server); responsive > others/2 {
			return Change{Remove, m.Server, "the group no longer needs the copy on node " + m.Node}
		}
	}
	next := Step(s, v)
	if next.Kind != Remove {
		return next
	}
	m := v.findMember(next.Server)
	switch {
	case v.Desired.Has(m.Node): // an old replica of a node that stays
	case m.Voter && voters <= s.MinVoters:
		return Change{Reason: fmt.Sprintf("%s keeps its vote: the group has only %d voters", m.Server, voters)}
	default:
		next.Reason = "the group no longer needs the copy on node " + m.Node
	}
	return next
}
