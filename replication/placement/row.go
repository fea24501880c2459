package placement

import (
	"slices"
	"time"
)

// State is the phase of a stream group.
type State string

// The states of a group. A retiring group opens again if the cluster grows.
const (
	// New is a group that does not have its voters yet. It holds no streams.
	New State = "new"
	// Open is a group that takes new streams.
	Open State = "open"
	// Retiring is a group whose streams are being moved out. It serves them, but takes no others.
	Retiring State = "retiring"
)

// A Row says where a stream group should live.
type Row struct {
	Group uint32 `json:"group"`
	State State  `json:"state"`
	// Voters and Followers are the nodes that should hold a replica, sorted. A node in neither list keeps its replica until
	// the group has removed it.
	Voters    []string `json:"voters"`
	Followers []string `json:"followers,omitempty"`
	// Uniform says that the group has the same members as the metadata group, because every node holds every group.
	Uniform bool `json:"uniform,omitempty"`
	// Leader is the preferred leader, or empty.
	Leader string `json:"leader,omitempty"`
	// Founder is the node that bootstraps a new group. It writes the server ID of its replica to FounderServer first, and
	// only that replica may bootstrap. Both are cleared when the group opens.
	Founder       string `json:"founder,omitempty"`
	FounderServer string `json:"founder_server,omitempty"`
	// Moves are the copies in progress. Voters already has their targets, and lacks their sources.
	Moves []Move `json:"moves,omitempty"`
	// Waiting says why a copy that the group needs cannot be made.
	Waiting string `json:"waiting,omitempty"`
}

// A Move is a replica that is being copied to a node.
type Move struct {
	// From is the node whose replica is replaced, or empty if the group gains a copy.
	From string `json:"from,omitempty"`
	To   string `json:"to"`
	// Repair says that the copy replaces one that is lost or about to be. It is not throttled.
	Repair bool      `json:"repair,omitempty"`
	Since  time.Time `json:"since"`
}

// Has reports whether a node should hold a replica.
func (r Row) Has(node string) bool {
	return slices.Contains(r.Voters, node) || slices.Contains(r.Followers, node)
}

// Balancing reports whether the copy to a node only evens out the cluster, so that --move-rate applies to it.
func (r Row) Balancing(node string) bool {
	return slices.ContainsFunc(r.Moves, func(m Move) bool { return m.To == node && !m.Repair })
}

// Equal reports whether two rows are the same.
func (r Row) Equal(o Row) bool {
	sameMove := func(a, b Move) bool {
		return a.From == b.From && a.To == b.To && a.Repair == b.Repair && a.Since.Equal(b.Since)
	}
	return r.Group == o.Group && r.State == o.State && r.Uniform == o.Uniform && r.Leader == o.Leader &&
		r.Founder == o.Founder && r.FounderServer == o.FounderServer && r.Waiting == o.Waiting &&
		slices.Equal(r.Voters, o.Voters) && slices.Equal(r.Followers, o.Followers) &&
		slices.EqualFunc(r.Moves, o.Moves, sameMove)
}
