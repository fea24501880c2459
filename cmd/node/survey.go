package node

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// surveyTimeout bounds the wait for the replies to a survey.
const surveyTimeout = time.Second

// A report is a node's reply to callReport.
type report struct {
	Stopping bool `json:"stopping,omitempty"`
	LowDisk  bool `json:"low_disk,omitempty"`
	// Groups are the groups that the node leads with a valid lease.
	Groups map[uint32]groupReport `json:"groups,omitempty"`
}

// A groupReport is a group as its leader sees it.
type groupReport struct {
	Leader  string              `json:"leader"`
	Term    uint64              `json:"term"`
	Members []membership.Member `json:"members"`
}

// A survey is the current state of the cluster, collected from the nodes themselves. Gossip is seconds behind.
type survey struct {
	groups      map[uint32]groupReport
	stopping    map[string]bool
	lowDisk     map[string]bool
	unreachable map[string]bool
	// outdated are the nodes that run a version without callReport.
	outdated map[string]bool
}

func (n *Node) onReport(context.Context, string, uint32, []byte) ([]byte, error) {
	r := report{Stopping: n.scaling.stopping.Load(), LowDisk: n.disk.Refusing(), Groups: make(map[uint32]groupReport)}
	for _, g := range n.host.Groups() {
		if t := g.Term(); t != nil && t.Check() == nil {
			st := g.Status()
			r.Groups[g.ID()] = groupReport{n.cfg.NodeID, t.Number(), seen(g, st.Members, st.LastLog)}
		}
	}
	return json.Marshal(r)
}

// survey asks the given nodes for their reports, all at once.
func (n *Node) survey(ctx context.Context, ids []string) *survey {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	reports, errs := make([]report, len(ids)), make([]error, len(ids))
	var calls sync.WaitGroup
	for i, id := range ids {
		calls.Go(func() {
			var b []byte
			if b, errs[i] = n.host.Transport().Call(ctx, id, replication.Metadata, callReport, nil); errs[i] == nil {
				errs[i] = json.Unmarshal(b, &reports[i])
			}
		})
	}
	calls.Wait()
	s := &survey{
		groups: make(map[uint32]groupReport), stopping: make(map[string]bool), lowDisk: make(map[string]bool),
		unreachable: make(map[string]bool), outdated: make(map[string]bool),
	}
	for i, id := range ids {
		s.stopping[id], s.lowDisk[id] = reports[i].Stopping, reports[i].LowDisk
		s.outdated[id] = errors.Is(errs[i], transport.ErrRefused)
		s.unreachable[id] = errs[i] != nil && !s.outdated[id]
		for group, r := range reports[i].Groups {
			if r.Term > s.groups[group].Term {
				s.groups[group] = r
			}
		}
	}
	return s
}

// members returns the replicas of a group as its leader reported them. Without a report it returns the local
// configuration, in which every replica appears healthy.
func (s *survey) members(g *replication.Group) []membership.Member {
	if r, ok := s.groups[g.ID()]; ok {
		return r.Members
	}
	var out []membership.Member
	for _, m := range g.Status().Members {
		out = append(out, membership.Member{Server: m.Server, Node: m.Node, Voter: m.Voter})
	}
	return out
}

// assess surveys the live nodes and adds the results to what gossip says of them. It runs on the leader of group 0.
func (n *Node) assess(ctx context.Context, nodes []membership.Node) *survey {
	var alive []string
	for i := range nodes {
		if nodes[i].Alive {
			alive = append(alive, nodes[i].ID)
		}
	}
	s, settings := n.survey(ctx, alive), n.cfg.MembershipRules()
	meta := n.host.Group(replication.Metadata)
	st := meta.Status()
	replicas, leads := seen(meta, st.Members, st.LastLog), time.Since(n.leadingSince)
	for i := range nodes {
		node := &nodes[i]
		node.Stopping = node.Stopping || s.stopping[node.ID]
		node.Lagging = s.unreachable[node.ID]
		node.Observe(replicas, leads)
	}
	for _, g := range n.host.Groups() {
		members := s.members(g)
		for i := range nodes {
			node := &nodes[i]
			node.Lagging = node.Lagging || !slices.ContainsFunc(members, func(m membership.Member) bool {
				return m.Node == node.ID && m.Problem(settings) == ""
			})
			if s.groups[g.ID()].Leader == node.ID {
				node.Leads++
			}
		}
	}
	return s
}
