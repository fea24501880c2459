package operate

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/placement"
)

// clusterStatus is the result of cluster status, and its output with --json.
type clusterStatus struct {
	Availability cluster.Availability `json:"availability"`
	Groups       []replication.Status `json:"groups"`
	Ready        admin.Health         `json:"ready"`
	Health       admin.Health         `json:"health"`
}

// Run prints the state of the groups, how many more nodes may fail, and whether the node serves.
func (c *StatusCmd) Run(env *shell.Env) error {
	var s clusterStatus
	if err := c.Client.Get(env.Context, "/raft", &s.Groups); err != nil {
		return err
	}
	if err := c.Client.Get(env.Context, "/readyz", &s.Ready); err != nil {
		return err
	}
	if err := c.Client.Get(env.Context, "/availability", &s.Availability); err != nil {
		return err
	}
	if err := c.Client.Get(env.Context, "/healthz", &s.Health); err != nil {
		return err
	}
	printed, err := c.Client.Print(env, s)
	if !printed {
		err = s.print(env, c.Client.Admin)
	}
	if err == nil && c.Check && !s.Ready.OK {
		return fmt.Errorf("the node at %s does not serve", c.Client.Admin)
	}
	return err
}

// groupRows returns the table of groups.
func (s *clusterStatus) groupRows() [][]string {
	if s.isPlaced() {
		return s.placementRows()
	}
	rows := [][]string{{"GROUP", "ROLE", "LEADER", "TERM", "COMMIT", "APPLIED", "LAST", "MEMBERS"}}
	for i := range s.Groups {
		g := &s.Groups[i]
		rows = append(rows, []string{
			fmt.Sprint(g.Group), string(g.Role), shell.Dash(g.Leader), fmt.Sprint(g.Term), fmt.Sprint(g.Commit),
			fmt.Sprint(g.Applied), fmt.Sprint(g.LastLog), s.describeMembers(g.Members),
		})
	}
	return rows
}

func (s *clusterStatus) print(env *shell.Env, admin string) error {
	if err := errors.Join(s.printNodes(env), env.Table(s.groupRows())); err != nil {
		return err
	}
	env.Line("")
	s.printAvailability(env)
	s.printLowDisks(env)
	s.printChanges(env)
	env.Line("%s", describeArchive(s.Availability.Archive))
	problems := slices.Clone(s.Ready.Reasons)
	for _, reason := range s.Health.Reasons {
		if !slices.Contains(problems, reason) {
			problems = append(problems, reason)
		}
	}
	switch {
	case !s.Ready.OK:
		env.Line("The node at %s does not serve: %s.", admin, strings.Join(problems, "; "))
	case len(problems) > 0:
		env.Line("The node at %s serves, but has a problem: %s.", admin, strings.Join(problems, "; "))
	default:
		env.Line("The node at %s serves.", admin)
	}
	return nil
}

// describeArchive says whether the newest moments are restorable.
func describeArchive(report *cluster.ArchiveReport) string {
	const unprotected = "The newest moments are not restorable"
	rounded := func(seconds float64) time.Duration { return time.Duration(math.Ceil(seconds)) * time.Second }
	switch {
	case report == nil:
		return "No archiver reports to the nodes, so the newest moments may not be restorable."
	case rounded(report.SilentSeconds) > shipping.HealthyAge:
		return fmt.Sprintf("%s: the archiver has been gone for %v.", unprotected, rounded(report.SilentSeconds))
	case report.AgeSeconds == nil:
		return unprotected + ": the archive has no complete base; see the archiver's log."
	case rounded(*report.AgeSeconds) > shipping.HealthyAge:
		return fmt.Sprintf("%s: the archive is %v behind; see the archiver's log.", unprotected, rounded(*report.AgeSeconds))
	}
	return fmt.Sprintf("The archive's newest restorable moment was %v ago.", rounded(*report.AgeSeconds))
}

// printLowDisks names the nodes that are low on disk space, and the groups that reject publishes as a result.
func (s *clusterStatus) printLowDisks(env *shell.Env) {
	low := 0
	for _, n := range s.Availability.Nodes {
		if !n.LowDisk {
			continue
		}
		low++
		led := s.ledBy(n.ID)
		if len(led) == 0 {
			env.Line("%s is low on disk space, and would reject publishes as a leader.", n.ID)
		} else {
			env.Line("%s is low on disk space, so these groups reject publishes: %s.", n.ID, strings.Join(led, ", "))
		}
	}
	if low > 1 {
		env.Line("A group also rejects publishes while a majority of its voters is low on disk space.")
	}
}

// ledBy returns the numbers of the stream groups that a node leads.
func (s *clusterStatus) ledBy(id string) []string {
	var led []string
	if s.isPlaced() {
		for _, g := range s.Availability.Groups[1:] {
			if g.Placement.Leader == id {
				led = append(led, fmt.Sprint(g.Group))
			}
		}
		return led
	}
	for i := range s.Groups {
		if g := &s.Groups[i]; g.Leader == id && g.Group != replication.Metadata {
			led = append(led, fmt.Sprint(g.Group))
		}
	}
	return led
}

func (s *clusterStatus) describeMembers(members []replication.Member) string {
	texts := make([]string, len(members))
	for i, m := range members {
		texts[i] = s.describeMember(m)
	}
	return shell.Dash(strings.Join(texts, " "))
}

// describeMember returns a node's ID, followed in parentheses by anything unusual about it.
func (s *clusterStatus) describeMember(m replication.Member) string {
	var marks []string
	if !m.Voter {
		marks = append(marks, "non-voter")
	}
	for _, n := range s.Availability.Nodes {
		switch {
		case n.ID != m.Node:
		case !n.Reachable:
			marks = append(marks, "unreachable")
		case n.Stopping:
			marks = append(marks, "stopping")
		}
	}
	if len(marks) == 0 {
		return m.Node
	}
	return m.Node + "(" + strings.Join(marks, ",") + ")"
}

func (s *clusterStatus) printAvailability(env *shell.Env) {
	a := &s.Availability
	var unreachable []string
	for _, n := range a.Nodes {
		if !n.Reachable {
			unreachable = append(unreachable, n.ID)
		}
	}
	reachable := fmt.Sprintf("Reachable nodes: %d of %d", len(a.Nodes)-len(unreachable), len(a.Nodes))
	if len(unreachable) > 0 {
		reachable += " (unreachable: " + strings.Join(unreachable, ", ") + ")"
	}
	env.Line("%s.", reachable)
	env.Line("%s", faultTolerance(a))
	if a.Remedy != "" {
		env.Line("%s", a.Remedy)
	}
}

// faultTolerance states how many more nodes may fail, and names the group that sets that limit if it has lost a voter.
func faultTolerance(a *cluster.Availability) string {
	var weakest cluster.GroupAvailability
	for i, g := range a.Groups {
		if g.Placement != nil && g.Placement.State == placement.New {
			continue
		}
		if i == 0 || g.Healthy-g.Needed < weakest.Healthy-weakest.Needed {
			weakest = g
		}
	}
	var text string
	switch {
	case !a.Majority && weakest.Healthy+len(weakest.Problems) == 0:
		return fmt.Sprintf("Group %d has no voters yet. If this node has lost its data, ask a node that has not.",
			weakest.Group)
	case !a.Majority && everyGroupIsLed(a):
		text = "Some groups serve only with nodes that are stopping or behind; do not kill those."
	case !a.Majority:
		text = "There is no majority."
	case a.MayFail == 0:
		text = "No more nodes may fail."
	case a.MayFail == 1:
		text = "1 more node may fail."
	default:
		text = fmt.Sprintf("%d more nodes may fail.", a.MayFail)
	}
	if len(weakest.Problems) > 0 {
		text += fmt.Sprintf(" Group %d needs %d healthy voters and has %d (%s).",
			weakest.Group, weakest.Needed, weakest.Healthy, strings.Join(weakest.Problems, "; "))
	}
	return text
}

// everyGroupIsLed reports whether the cluster has placed groups, and all that hold streams have a leader.
func everyGroupIsLed(a *cluster.Availability) bool {
	return !slices.ContainsFunc(a.Groups, func(g cluster.GroupAvailability) bool {
		if g.Placement == nil {
			return true
		}
		return g.Placement.Leader == "" && g.Placement.State != placement.New
	})
}
