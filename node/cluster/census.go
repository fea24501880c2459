package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
)

// A Census joins a survey of all nodes with the layout. It decides whether a node may stop, and whether a new one is ready.
// Its methods do no I/O.
type Census struct {
	rules  membership.Settings
	layout *Layout
	survey *Survey
	// members has the replicas of every group. Without a report from the leader, each of them appears healthy.
	members     map[uint32][]membership.Member
	unavailable map[string]string
	// running and staying are optimistic: a node that missed this survey counts until gossip finds it dead.
	running map[string]bool
	staying []string // running, and neither stopping nor leaving
}

// Census asks every member and every live node for its state, which takes up to a second.
func (sv *Surveyor) Census(ctx context.Context) *Census {
	nodes := sv.view.Configured()
	nodes[sv.cfg.NodeID] = true
	for _, other := range sv.view.Peers.Live() {
		nodes[other] = true
	}
	return sv.takeCensus(ctx, slices.Sorted(maps.Keys(nodes)))
}

func (sv *Surveyor) takeCensus(ctx context.Context, ids []string) *Census {
	s := sv.Survey(ctx, ids)
	c := &Census{
		rules: sv.cfg.MembershipRules(), layout: sv.view.Layout(), survey: s, unavailable: s.unavailableReasons(),
		members: make(map[uint32][]membership.Member), running: make(map[string]bool),
	}
	for _, group := range c.layout.AllGroups() {
		c.members[group] = s.Reported(group)
		if c.members[group] != nil {
			continue
		}
		for _, m := range sv.view.groupMembers(group) {
			c.members[group] = append(c.members[group], membership.Member{Server: m.Server, Node: m.Node, Voter: m.Voter})
		}
	}
	draining := make(map[string]bool)
	for _, m := range sv.view.Peers.Members() {
		c.running[m.NodeID], draining[m.NodeID] = m.Status == discovery.Alive, m.Tags.Draining
	}
	for _, id := range ids {
		c.running[id] = c.running[id] || !s.Unreachable[id]
		leftWhileDraining := s.Unreachable[id] && draining[id]
		stopping := s.Stopping[id] || leftWhileDraining
		if c.running[id] && !stopping && !sv.view.Leaving(id) {
			c.staying = append(c.staying, id)
		}
	}
	return c
}

// Limited reports whether a number of copies applies to the groups, or still does after a change to --copies all.
func (l *Layout) Limited() bool {
	return l.Copies != 0 || slices.ContainsFunc(l.Groups, func(group uint32) bool { return !l.Uniform(group) })
}

// WantedCopies returns how many voters a group should have.
func (l *Layout) WantedCopies(group uint32) int {
	if group == replication.Metadata || l.Uniform(group) || l.Copies == 0 {
		return len(l.Desired(group).Voters)
	}
	return l.Copies
}

// servingGroups returns the groups that clients depend on. A new group holds no streams yet.
func (c *Census) servingGroups() []uint32 {
	return slices.DeleteFunc(c.layout.AllGroups(), func(group uint32) bool {
		return c.layout.Placement(group).State == placement.New
	})
}

func (c *Census) isVoter(id string, group uint32) bool {
	return slices.ContainsFunc(c.members[group], func(m membership.Member) bool { return m.Node == id && m.Voter })
}

// stopObstacle returns why a group cannot lose a node now, or "".
func (c *Census) stopObstacle(id string, group uint32) string {
	led, row := c.survey.Leader(group) != "", c.layout.Placement(group)
	if group != replication.Metadata && !row.Uniform && !c.isVoter(id, group) && (led || !row.Has(id)) {
		return "" // the group does not depend on this node
	}
	if !led {
		return fmt.Sprintf("group %d has no reachable leader", group)
	}
	margin := membership.Without(c.rules, c.members[group], id, c.unavailable)
	if margin.Healthy >= margin.Needed {
		return ""
	}
	why := fmt.Sprintf("group %d would have %d of the %d healthy voters it needs", group, margin.Healthy, margin.Needed)
	if len(margin.Problems) > 0 {
		why += " (" + strings.Join(margin.Problems, "; ") + ")"
	}
	return why
}

// AllStopping reports whether every running node is stopping or leaving, so that none could take over anything.
func (c *Census) AllStopping() bool { return len(c.staying) == 0 }

// Needs says why a stopping node must stay, or returns "". It must stay while a group would lose its majority without it,
// and a node that is not stopping could take a copy of that group. It stays even if the data does not fit or the group has
// lost its majority: an autoscaler would destroy what may be the last copy before an operator can act.
func (c *Census) Needs(id string) string {
	if !c.layout.Limited() {
		return ""
	}
	for _, group := range c.servingGroups() {
		if why := c.stopObstacle(id, group); why != "" && c.isVoter(id, group) && c.canRepair(group) {
			return why + c.describeProgress(group)
		}
	}
	return ""
}

// Replacing names a group in which the copy of a stopping node is being replaced, or returns "".
func (c *Census) Replacing(id string) string {
	for _, group := range c.servingGroups()[1:] {
		row := c.layout.Placement(group)
		balancing := slices.ContainsFunc(row.Moves, func(m placement.Move) bool {
			return m.From == id && !m.Repair
		})
		replaced := !row.Has(id) && !balancing
		planned := replaced || row.Waiting != "" // it may be queued behind other repairs
		if !row.Uniform && c.isVoter(id, group) && planned && c.canRepair(group) {
			return fmt.Sprintf("its copy of group %d is being replaced", group) + c.describeProgress(group)
		}
	}
	return ""
}

// canRepair reports whether a staying node lacks a healthy vote in a group, and group 0 can decide to give it one.
func (c *Census) canRepair(group uint32) bool {
	return c.majorityRuns(replication.Metadata) &&
		slices.ContainsFunc(c.staying, func(id string) bool {
			return c.survey.Unreachable[id] || !slices.ContainsFunc(c.members[group], func(m membership.Member) bool {
				return m.Node == id && m.Voter && m.Problem(c.rules) == ""
			})
		})
}

func (c *Census) majorityRuns(group uint32) bool {
	voters, running := 0, 0
	for _, m := range c.members[group] {
		if m.Voter {
			voters++
			if c.running[m.Node] {
				running++
			}
		}
	}
	return running > voters/2
}

// repairDiskUse is the disk use up to which a node takes a missing copy.
const repairDiskUse = 0.95

// Lacking names a group that lacks a copy which a node could take, or returns "". A group without a leader cannot be copied.
func (c *Census) Lacking(id string) string {
	disk := c.survey.Disk(id)
	for _, group := range c.servingGroups()[1:] {
		after := placement.Disk{Used: disk.Used + c.survey.Size(group), Free: disk.Free - c.survey.Size(group)}
		fits := disk == (placement.Disk{}) || after.Use() <= repairDiskUse || c.layout.Placement(group).Has(id)
		if !c.layout.Uniform(group) && c.survey.Leader(group) != "" && !c.isVoter(id, group) && fits &&
			c.missingCopies(group) > 0 {
			return fmt.Sprintf("group %d lacks a copy", group) + c.describeProgress(group)
		}
	}
	return ""
}

// missingCopies counts the copies of a group that are absent, out of service, or on a node that is unreachable or stopping.
func (c *Census) missingCopies(group uint32) int {
	missing := c.layout.WantedCopies(group)
	for _, m := range c.members[group] {
		if m.Voter && !m.OutOfService && c.unavailable[m.Node] == "" {
			missing--
		}
	}
	return max(missing, 0)
}

// copiesInProgress returns the copies of a group that are in progress.
func (c *Census) copiesInProgress(group uint32) []CopyProgress {
	var out []CopyProgress
	for _, move := range c.layout.Placement(group).Moves {
		p := CopyProgress{From: move.From, To: move.To, Repair: move.Repair, Since: move.Since, Phase: copyStarting}
		for _, m := range c.members[group] {
			switch {
			case m.Node != move.To:
			case m.Voter:
				p.Phase = copyFinishing
			case m.Installing:
				p.Phase = copySending
				p.Sent, p.Total = m.Sent, m.Total
			case m.Contact >= 0 && c.survey.Leader(group) != "":
				p.Phase, p.Behind = copyCatchingUp, m.Behind
			}
		}
		out = append(out, p)
	}
	return out
}

// describeProgress returns a clause about a group's copies in progress, and why one waits. It may be empty.
func (c *Census) describeProgress(group uint32) string {
	clauses := []string{""}
	for _, move := range c.copiesInProgress(group) {
		clause := fmt.Sprintf("the copy to %s is %s", move.To, move.Phase)
		if move.Total > 0 {
			clause += fmt.Sprintf(" (%d%%)", 100*move.Sent/move.Total)
		}
		clauses = append(clauses, clause)
	}
	if why := c.layout.Placement(group).Waiting; why != "" {
		clauses = append(clauses, why)
	}
	return strings.Join(clauses, "; ")
}
