package controller

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// observeCluster returns the nodes and groups as Place needs them.
func (p *placer) observeCluster(layout *cluster.Layout, nodes []membership.Node, s *cluster.Survey) placement.Cluster {
	desired, rules := layout.Desired(replication.Metadata), p.cfg.MembershipRules()
	in := placement.Cluster{Now: time.Now(), Copies: layout.Copies, Voters: desired.Voters, Followers: desired.Followers}
	for i := range nodes {
		n := &nodes[i]
		_, registered := p.view.Meta.Get(replication.NodeKey(n.ID))
		member := registered && desired.Has(n.ID)
		holds := func(group uint32) bool { return layout.Placement(group).Has(n.ID) }
		if !member && !slices.ContainsFunc(layout.Groups, holds) {
			continue // a node that never manages to join must not hold anything up
		}
		in.Nodes = append(in.Nodes, placement.Node{
			ID: n.ID, Zone: n.Zone, Ready: member && n.Alive && !s.Unreachable[n.ID],
			Stopping: n.Stopping, Leaving: n.Leaving, Gone: rules.Gone(n), Disk: s.Disk(n.ID),
		})
	}
	moving := movingGroups(p.view)
	for _, id := range layout.Groups {
		g := placement.Group{
			Row: layout.Placement(id), Leader: s.Leader(id), Members: p.placedMembers(layout.Placement(id), s),
			Moving: moving[id], Unarchived: s.Unarchived(id),
			Data: s.Size(id), Size: s.Size(id) + cmp.Or(p.cfg.SegmentSize, seglog.DefaultSegmentSize),
		}
		if load, ok := s.Load(id); ok {
			g.Load = &load
		}
		in.Groups = append(in.Groups, g)
	}
	p.findEmptyGroups(in.Groups)
	return in
}

// placedMembers returns one reported replica per node. Of a node with two, only the current one counts.
func (p *placer) placedMembers(row placement.Row, s *cluster.Survey) []placement.Member {
	var out []placement.Member
	reported, rules := s.Reported(row.Group), p.cfg.MembershipRules()
	for i := range reported {
		m := &reported[i]
		// The target of a copy may lack few entries and yet all the data.
		healthy := m.Problem(rules) == "" && (m.Voter || m.Behind == 0 || row.Uniform)
		member := placement.Member{
			Node: m.Node, Voter: m.Voter, Healthy: healthy, Lagging: !healthy && !m.Offline(rules),
			Behind: m.Behind, Sent: m.Sent, Total: m.Total,
		}
		switch j := slices.IndexFunc(out, func(o placement.Member) bool { return o.Node == m.Node }); {
		case j < 0:
			out = append(out, member)
		case m.Server == p.view.Replica(m.Node, row.Group):
			out[j] = member
		}
	}
	return out
}

// movingGroups returns the groups that are the source or the target of a stream move.
func movingGroups(v *cluster.View) map[uint32]bool {
	moving := make(map[uint32]bool)
	for _, move := range v.MoveRows() {
		moving[move.From], moving[move.To] = true, true
	}
	return moving
}

// findEmptyGroups marks the retiring groups in which the directory has no stream in any phase. It reads the directory only
// once a leader reports none. If anything cannot be read, no group is empty.
//
// The order of the reads matters. No create or move into a group begins after its row says retiring. A move that began
// earlier is either still listed, or has already changed the directory.
func (p *placer) findEmptyGroups(groups []placement.Group) {
	empty := make(map[uint32]bool)
	for i := range groups {
		if g := &groups[i]; g.Row.State == placement.Retiring && !g.Moving && g.Load != nil && g.Load.Units == 0 {
			empty[g.Row.Group] = true
		}
	}
	if len(empty) == 0 {
		return
	}
	var decodeErr error
	meta := p.view.Host.Meta()
	movesErr := meta.Scan(record.MovePrefix, func(r record.MetaRow) bool {
		var move record.MoveRow
		decodeErr = json.Unmarshal(r.Value, &move)
		delete(empty, move.To)
		return decodeErr == nil
	})
	if movesErr != nil || decodeErr != nil {
		return
	}
	err := meta.Scan(replication.StreamPrefix, func(r record.MetaRow) bool {
		var stream record.StreamRow
		decodeErr = json.Unmarshal(r.Value, &stream)
		delete(empty, stream.Group)
		return decodeErr == nil && len(empty) > 0
	})
	for i := range groups {
		groups[i].Empty = err == nil && decodeErr == nil && empty[groups[i].Row.Group]
	}
}
