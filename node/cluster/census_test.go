package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
)

// testCensus has the nodes a to f and three copies. Group 0 votes on d, e and f; group 4 lives on a, b and c.
func testCensus(stopping, dead string) *Census {
	voters := func(ids ...string) (members []membership.Member) {
		for _, id := range ids {
			members = append(members, membership.Member{Server: id + "/1", Node: id, Voter: true})
		}
		return members
	}
	c := &Census{
		rules: membership.Settings{}.WithDefaults(), running: make(map[string]bool),
		members: map[uint32][]membership.Member{0: voters("d", "e", "f"), 4: voters("a", "b", "c")},
		layout: &Layout{Placed: true, Copies: 3, Groups: []uint32{4}, rows: map[uint32]placement.Row{
			4: {Group: 4, State: placement.Open, Voters: []string{"a", "b", "c"}},
		}},
		survey: &Survey{
			groups:   map[uint32]groupReport{0: {Leader: "d"}, 4: {Leader: "a", Size: 100}},
			Stopping: make(map[string]bool), Unreachable: make(map[string]bool), disks: make(map[string]placement.Disk),
		},
	}
	for id := range strings.SplitSeq("abcdef", "") {
		c.survey.Stopping[id], c.survey.Unreachable[id] = strings.Contains(stopping, id), strings.Contains(dead, id)
		c.running[id] = !c.survey.Unreachable[id]
		if c.running[id] && !c.survey.Stopping[id] {
			c.staying = append(c.staying, id)
		}
	}
	c.unavailable = c.survey.unavailableReasons()
	return c
}

func (c *Census) editRow(edit func(*placement.Row)) {
	row := c.layout.rows[4]
	edit(&row)
	c.layout.rows[4] = row
}

func TestAStoppingNodeStaysOnlyWhileThatHelps(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		stopping, dead string
		edit           func(*Census)
		want           string
	}{
		"alone":                  {stopping: "a"},
		"with another holder":    {stopping: "ab", want: "group 4 would have 1 of the 2 healthy voters it needs (b: it is stopping)"},
		"beside a dead holder":   {stopping: "a", dead: "c", want: "(c: it is unreachable)"},
		"with the whole cluster": {stopping: "abcdef"},
		"only a holder remains":  {stopping: "abdef"},
		"with the last copy":     {stopping: "a", dead: "bc", want: "0 of the 2"},
		"group 0 is lost":        {stopping: "ab", dead: "de"},
		"during an election": {
			stopping: "a", edit: func(c *Census) { delete(c.survey.groups, 4) }, want: "group 4 has no reachable leader",
		},
		"the data does not fit": {stopping: "ab", want: "; no node has room", edit: func(c *Census) {
			c.editRow(func(r *placement.Row) { r.Waiting = "no node has room" })
		}},
		"a group without streams": {stopping: "ab", edit: func(c *Census) {
			c.editRow(func(r *placement.Row) { r.State = placement.New })
		}},
		"with --copies all": {stopping: "ab", edit: func(c *Census) {
			c.layout.Copies = 0
			c.editRow(func(r *placement.Row) { r.Uniform = true })
		}},
	} {
		c := testCensus(tc.stopping, tc.dead)
		if tc.edit != nil {
			tc.edit(c)
		}
		if got := c.Needs("a"); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

func TestAStoppingNodeWaitsForRepairsButNotForBalance(t *testing.T) {
	t.Parallel()
	for repair, want := range map[bool]string{
		true: "its copy of group 4 is being replaced; the copy to d is in transfer (25%)", false: "",
	} {
		c := testCensus("a", "")
		if got := c.Replacing("a"); got != "" {
			t.Errorf("before a move: %q", got)
		}
		c.members[4] = append(c.members[4], membership.Member{Node: "d", Installing: true, Sent: 25, Total: 100})
		c.editRow(func(r *placement.Row) {
			r.Voters, r.Moves = []string{"b", "c", "d"}, []placement.Move{{From: "a", To: "d", Repair: repair}}
		})
		if got := c.Replacing("a"); got != want {
			t.Errorf("repair %t: %q, want %q", repair, got, want)
		}
	}
}

func TestAGroupIsAnObstacleOnlyForItsOwnNodes(t *testing.T) {
	t.Parallel()
	for _, dead := range []string{"c", "bc"} {
		c := testCensus("", dead)
		if dead == "bc" {
			delete(c.survey.groups, 4)
		}
		if c.stopObstacle("a", 4) == "" || c.stopObstacle("d", 4) != "" {
			t.Errorf("without %s: %q for a holder, %q for another node", dead, c.stopObstacle("a", 4), c.stopObstacle("d", 4))
		}
	}
}

func TestANewNodeWaitsForTheCopiesThatItCouldTake(t *testing.T) {
	t.Parallel()
	if got := testCensus("", "").Lacking("f"); got != "" {
		t.Errorf("a healthy cluster: %q", got)
	}
	c := testCensus("", "c")
	c.survey.disks["e"], c.survey.disks["f"] = placement.Disk{Used: 900, Free: 120}, placement.Disk{Used: 800, Free: 200}
	waiting := slices.DeleteFunc([]string{"a", "d", "e", "f"}, func(id string) bool { return c.Lacking(id) == "" })
	if !slices.Equal(waiting, []string{"d", "f"}) {
		t.Errorf("%v wait; want those that lack the group and have room for it", waiting)
	}
	delete(c.survey.groups, 4)
	if got := c.Lacking("f"); got != "" {
		t.Errorf("a group without a leader: %q", got)
	}
}
