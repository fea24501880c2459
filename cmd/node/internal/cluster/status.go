package cluster

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// MemberStatus is what a node knows of one node of the cluster: an element of /members.
type MemberStatus struct {
	ID      string `json:"id"`
	NATS    string `json:"nats,omitempty"` // addresses
	Admin   string `json:"admin,omitempty"`
	Raft    string `json:"raft,omitempty"`
	Version string `json:"version,omitempty"`
	// Gossip is what gossip says of it; empty without gossip.
	Gossip string `json:"gossip,omitempty"`
	// Votes, Follows and Leads are the groups in which it has a vote, has none, and leads.
	Votes   []uint32 `json:"votes"`
	Follows []uint32 `json:"follows"`
	Leads   []uint32 `json:"leads"`
}

// MemberStatus joins the registry, gossip and the groups as this node sees them, ordered by id.
func (v *View) MemberStatus() []MemberStatus {
	byID := make(map[string]*MemberStatus)
	of := func(id string) *MemberStatus {
		if byID[id] == nil {
			byID[id] = &MemberStatus{ID: id, Votes: []uint32{}, Follows: []uint32{}, Leads: []uint32{}}
		}
		return byID[id]
	}
	v.Meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
		m := of(strings.TrimPrefix(r.Key, replication.NodePrefix))
		var row replication.NodeRow
		if json.Unmarshal(r.Value, &row) == nil {
			m.NATS, m.Admin, m.Raft, m.Version = row.NATS, row.Admin, row.Raft, row.Version
		}
		return true
	})
	for _, p := range v.Peers.Members() {
		of(p.NodeID).Gossip = p.Status.String()
	}
	for _, st := range v.RaftStatus() {
		for _, member := range st.Members {
			m := of(member.Node)
			if member.Voter {
				m.Votes = append(m.Votes, st.Group)
			} else {
				m.Follows = append(m.Follows, st.Group)
			}
		}
		if st.Leader != "" {
			m := of(st.Leader)
			m.Leads = append(m.Leads, st.Group)
		}
	}
	out := make([]MemberStatus, 0, len(byID))
	for id, m := range byID {
		_, registered := v.Meta.Get(replication.NodeKey(id))
		if (v.Leaving(id) || !registered) && len(m.Votes)+len(m.Follows) == 0 && m.Gossip != discovery.Alive.String() {
			continue // removed or forgotten; gossip lists it a little longer
		}
		out = append(out, *m)
	}
	slices.SortFunc(out, func(a, b MemberStatus) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// RaftStatus returns the status of every group, the metadata group first.
func (v *View) RaftStatus() []replication.Status {
	out := make([]replication.Status, 0, len(v.Host.Groups()))
	for _, g := range v.Host.Groups() {
		out = append(out, g.Status())
	}
	return out
}
