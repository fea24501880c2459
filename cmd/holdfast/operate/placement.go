package operate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// isPlaced reports whether the cluster has, or has had, a number of copies. The asked node may then hold only some groups.
func (s *clusterStatus) isPlaced() bool {
	return len(s.Availability.Groups) > 0 && s.Availability.Groups[0].Placement != nil
}

// placementRows returns the table of all groups.
func (s *clusterStatus) placementRows() [][]string {
	rows := [][]string{{"GROUP", "STATE", "LEADER", "STREAMS", "SIZE", "MSG/S", "MEMBERS"}}
	for _, g := range s.Availability.Groups {
		p := g.Placement
		members := s.describeMembers(p.Members)
		row := []string{fmt.Sprint(g.Group), string(p.State), shell.Dash(p.Leader), "-", "-", "-", members}
		if g.Group == replication.Metadata {
			row[1] = "metadata"
		} else if p.Leader != "" {
			row[3] = fmt.Sprint(p.Streams)
			row[4] = formatSize(p.Bytes)
			row[5] = fmt.Sprintf("%.0f", p.Rate)
		}
		rows = append(rows, row)
	}
	return rows
}

// printNodes prints the table of nodes, if the cluster has zones or placed groups.
func (s *clusterStatus) printNodes(env *shell.Env) error {
	nodes := s.Availability.Nodes
	if !s.isPlaced() && !slices.ContainsFunc(nodes, func(n cluster.Reachability) bool { return n.Zone != "" }) {
		return nil
	}
	rows := [][]string{{"NODE", "ZONE", "STATE"}}
	if s.isPlaced() {
		rows[0] = append(rows[0], "DISK", "HOLDS")
	}
	for _, n := range nodes {
		row := []string{n.ID, shell.Dash(n.Zone), nodeState(n)}
		if s.isPlaced() {
			row = append(row, diskUse(n), groupList(s.heldBy(n.ID)))
		}
		rows = append(rows, row)
	}
	err := env.Table(rows)
	env.Line("")
	return err
}

func nodeState(n cluster.Reachability) string {
	switch {
	case !n.Reachable:
		return "unreachable"
	case n.Stopping:
		return "stopping"
	case n.Leaving:
		return "leaving"
	}
	return "up"
}

func diskUse(n cluster.Reachability) string {
	if n.DiskUsed == 0 {
		return "-"
	}
	return fmt.Sprintf("%s (%d%%)", formatSize(n.DiskUsed), 100*n.DiskUsed/(n.DiskUsed+n.DiskFree))
}

// heldBy returns the stream groups of which a node has a replica.
func (s *clusterStatus) heldBy(id string) []uint32 {
	var held []uint32
	for _, g := range s.Availability.Groups[1:] {
		if slices.ContainsFunc(g.Placement.Members, func(m replication.Member) bool { return m.Node == id }) {
			held = append(held, g.Group)
		}
	}
	return held
}

// printChanges prints the number of copies, the moves in progress, and everything that waits.
func (s *clusterStatus) printChanges(env *shell.Env) {
	a := s.Availability
	if a.Copies != 0 {
		env.Line("The cluster keeps %d copies of each stream.", a.Copies)
	}
	for _, g := range a.Groups {
		if g.Placement != nil {
			printGroupChanges(env, g.Group, g.Placement)
		}
	}
	for i := range a.StreamMoves {
		env.Line("%s.", describeStreamMove(&a.StreamMoves[i]))
	}
	for _, n := range a.Nodes {
		if n.Needed != "" {
			env.Line("%s cannot exit yet: %s.", n.ID, n.Needed)
		}
	}
	for _, note := range slices.Concat(a.Notes, a.Clocks) {
		env.Line("Warning: %s.", note)
	}
}

func printGroupChanges(env *shell.Env, group uint32, p *cluster.GroupPlacement) {
	switch {
	case group == replication.Metadata || p.State == placement.New:
	case p.Missing == 1:
		env.Line("Group %d lacks 1 copy.", group)
	case p.Missing > 1:
		env.Line("Group %d lacks %d copies.", group, p.Missing)
	}
	for _, m := range p.Moves {
		text := fmt.Sprintf("Group %d is being copied to %s", group, m.To)
		if m.From != "" {
			text += " in place of " + m.From
		}
		kind, phase := "balance", m.Phase
		if m.Repair {
			kind = "repair"
		}
		if m.Total > 0 {
			phase = fmt.Sprintf("%d%% of %s", 100*m.Sent/m.Total, formatSize(m.Total))
		} else if m.Behind > 0 {
			phase = fmt.Sprintf("%s, lag %d", phase, m.Behind)
		}
		env.Line("%s (%s, for %v): %s.", text, kind, max(time.Since(m.Since), 0).Round(time.Second), phase)
	}
	if p.Waiting != "" {
		env.Line("Group %d waits: %s.", group, p.Waiting)
	}
}

// namedStreams is how many streams of a move the status names.
const namedStreams = 3

func describeStreamMove(m *record.MoveStatus) string {
	var names []string
	for _, name := range m.Streams[:min(len(m.Streams), namedStreams)] {
		names = append(names, fmt.Sprintf("%q", name))
	}
	streams := strings.Join(names, ", ")
	if more := len(m.Streams) - len(names); more > 0 {
		streams += fmt.Sprintf(" and %d more", more)
	}
	if m.From == m.To {
		return fmt.Sprintf("Restoring %s of account %q into group %d: %s, %d%% of %s",
			streams, m.Account, m.To, m.Phase, m.Percent, humanize.IBytes(m.Load.Bytes))
	}
	return fmt.Sprintf("Moving %s of account %q from group %d to group %d: %s, %d%% of %s",
		streams, m.Account, m.From, m.To, m.Phase, m.Percent, humanize.IBytes(m.Load.Bytes))
}

func formatSize(bytes int64) string { return humanize.IBytes(uint64(max(bytes, 0))) }
