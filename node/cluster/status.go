package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// MemberStatus describes one node of the cluster. It is an element of /members.
type MemberStatus struct {
	ID      string `json:"id"`
	NATS    string `json:"nats,omitempty"` // addresses
	Admin   string `json:"admin,omitempty"`
	Raft    string `json:"raft,omitempty"`
	Version string `json:"version,omitempty"`
	Zone    string `json:"zone,omitempty"`
	// Gossip is the node's status in gossip, or empty without gossip.
	Gossip string `json:"gossip,omitempty"`
	// Votes, Follows and Leads are the groups in which the node is a voter, a non-voter and the leader.
	Votes   []uint32 `json:"votes"`
	Follows []uint32 `json:"follows"`
	Leads   []uint32 `json:"leads"`
}

// MemberStatus combines the registry, gossip and the configurations of the groups. It sorts by node ID.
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
			m.NATS = row.NATS
			m.Admin = row.Admin
			m.Raft = row.Raft
			m.Version = row.Version
			m.Zone = row.Zone
		}
		return true
	})
	for _, p := range v.Peers.Members() {
		of(p.NodeID).Gossip = p.Status.String()
	}
	for _, group := range v.Layout().AllGroups() {
		for _, member := range v.groupMembers(group) {
			m := of(member.Node)
			if member.Voter {
				m.Votes = append(m.Votes, group)
			} else {
				m.Follows = append(m.Follows, group)
			}
		}
		if leader, _ := v.Meta.GroupLeader(group); leader != "" {
			m := of(leader)
			m.Leads = append(m.Leads, group)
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

// RaftStatus returns the status of every replica on this node, the metadata group first.
func (v *View) RaftStatus() []replication.Status {
	out := make([]replication.Status, 0, len(v.Host.Groups()))
	for _, g := range v.Host.Groups() {
		out = append(out, g.Status())
	}
	return out
}

// Notes lists the warnings about recovery, clocks, voters, copies and the feature level. None is a fault of this node.
func (v *View) Notes() []string {
	return slices.Concat(v.recoveryNotes(), v.clockNotes(), v.voterNotes(), v.PlacementWarnings(), v.leaderlessNotes(),
		v.LevelNotes())
}

// PlacementWarnings reports a disagreement on --copies, a change of it that waits, and a high mean disk use.
func (v *View) PlacementWarnings() []string {
	var warnings []string
	for _, text := range []string{v.CopiesNote(), v.PlacementNotes().Disks} {
		if text != "" {
			warnings = append(warnings, text)
		}
	}
	return warnings
}

// Leaderless returns the stream groups for which this node knows no leader. It leaves out new groups.
func (v *View) Leaderless() []uint32 {
	layout := v.Layout()
	return slices.DeleteFunc(slices.Clone(layout.Groups), func(group uint32) bool {
		leader, _ := v.Meta.GroupLeader(group)
		return leader != "" || layout.Placement(group).State == placement.New
	})
}

// leaderlessNotes names the placed groups without a leader, since they do not affect readiness.
func (v *View) leaderlessNotes() []string {
	if !v.Layout().Placed {
		return nil
	}
	var notes []string
	for _, group := range v.Leaderless() {
		notes = append(notes, fmt.Sprintf("group %d has no active leader; its streams are unavailable", group))
	}
	return notes
}

// recoveryNotes reports the groups that wait for voters after a crash, and the elections held without them.
func (v *View) recoveryNotes() []string {
	var notes []string
	for _, g := range v.Host.Groups() {
		if w, ok := g.RecoveryWait(); ok {
			notes = append(notes, describeRecoveryWait(g.ID(), w))
		}
		if e := g.ForcedElection(); e != nil {
			notes = append(notes, describeForcedElection(g.ID(), e))
		}
	}
	return notes
}

func describeRecoveryWait(group uint32, w transport.TailWait) string {
	awaited := "to hear from " + strings.Join(w.Unheard, ", ")
	if len(w.Unheard) == 0 {
		awaited = "for the election of a node with a more recent log (" + strings.Join(w.Ahead, ", ") + ")"
	}
	limit := fmt.Sprintf("at most %v more", (w.Left + time.Second - 1).Truncate(time.Second))
	if !w.Majority {
		limit = fmt.Sprintf("at most %v once a majority is reachable", w.Left)
	}
	return fmt.Sprintf("group %d: the log may be incomplete after an unclean shutdown; waiting %s, for %s (--recovery-wait)",
		group, awaited, limit)
}

func describeForcedElection(group uint32, e *replication.ForcedElection) string {
	return fmt.Sprintf("group %d: the leader of term %d was elected at %s without %s, after --recovery-wait ran out; "+
		"if the crash corrupted this node's log, the last messages acknowledged before it may be lost",
		group, e.Term, e.At.Format(time.RFC3339), strings.Join(e.Skipped, ", "))
}

// voterNotes warns of a cluster in which no voter may fail, or whose last node adds no fault tolerance.
func (v *View) voterNotes() []string {
	nodes, voters := len(v.Host.Group(replication.Metadata).Status().Members), v.Voters(replication.Metadata)
	switch {
	case nodes >= 2 && voters <= 2:
		return []string{fmt.Sprintf("voters: %d of %d nodes; no voter may fail until there are three", voters, nodes)}
	case !v.Layout().Limited() && nodes == voters+1 && nodes%2 == 0 && nodes < v.cfg.MaxVoters:
		return []string{fmt.Sprintf("voters: %d of %d nodes; %d may fail", voters, nodes, (voters-1)/2)}
	}
	return nil
}

// DescribeDamage describes a corrupt replica: the file, the cause and the state of its repair.
func DescribeDamage(d *replication.Damage) string {
	text := fmt.Sprintf("group %d is corrupt on this node, file %s: %s", d.Group, d.File, d.Reason)
	if d.Aside != "" {
		text += "; the corrupt files are quarantined in " + d.Aside + ", and a new replica is being filled"
	}
	if d.Waits != "" {
		text += "; " + d.Waits
	}
	return text
}
