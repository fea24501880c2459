package operate

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/cluster"
)

// Run prints the nodes.
func (c *MembersCmd) Run(env *shell.Env) error {
	var members []cluster.MemberStatus
	if err := c.Client.Get(env.Context, "/members", &members); err != nil {
		return err
	}
	if printed, err := c.Client.Print(env, members); printed {
		return err
	}
	rows := [][]string{{"NODE", "GOSSIP", "LEADS", "VOTES IN", "NON-VOTER IN", "CLIENTS", "ADMIN", "VERSION"}}
	for i := range members {
		m := &members[i]
		rows = append(rows, []string{
			m.ID, shell.Dash(m.Gossip), groupList(m.Leads), groupList(m.Votes), groupList(m.Follows),
			shell.Dash(m.NATS), shell.Dash(m.Admin), shell.Dash(m.Version),
		})
	}
	return env.Table(rows)
}

func groupList(list []uint32) string {
	var out []string
	for _, n := range list {
		out = append(out, strconv.FormatUint(uint64(n), 10))
	}
	return shell.Dash(strings.Join(out, ","))
}

// Run fails unless every group keeps a majority without the node.
func (c *OkToStopCmd) Run(env *shell.Env) error {
	var check cluster.StopCheck
	if err := c.Client.Get(env.Context, "/ok-to-stop?"+url.Values{"node": {c.Node}}.Encode(), &check); err != nil {
		return err
	}
	printed, err := c.Client.Print(env, check)
	switch {
	case err != nil:
		return err
	case !check.OK:
		return fmt.Errorf("it is not safe to stop %s: %s", check.Node, strings.Join(check.Reasons, "; "))
	case !printed:
		env.Line("It is safe to stop %s: every group keeps a majority without it.", check.Node)
	}
	return nil
}

// Run transfers a group's leadership. Only the leader can do that; any other node redirects to it.
func (c *TransferCmd) Run(env *shell.Env) error {
	q := url.Values{"group": {strconv.FormatUint(uint64(c.Group), 10)}}
	if c.To != "" {
		q.Set("to", c.To)
	}
	path := "/transfer?" + q.Encode()
	var done admin.Transferred
	err := c.Client.callAdmin(env.Context, http.MethodPost, c.Client.Admin, path, &done)
	if other, ok := errors.AsType[*misdirectedError](err); ok && other.Admin != "" {
		err = c.Client.callAdmin(env.Context, http.MethodPost, other.Admin, path, &done)
	}
	if err != nil {
		return err
	}
	printed, err := c.Client.Print(env, done)
	switch {
	case err != nil:
		return err
	case c.To != "" && done.Leader != "" && done.Leader != c.To:
		return fmt.Errorf("%s did not win the election, and group %d is led by %s; run the command again",
			c.To, c.Group, done.Leader)
	case printed:
	case done.Leader == "": // the election is not over
		env.Line("The leadership of group %d was transferred.", c.Group)
	default:
		env.Line("Group %d is now led by %s.", c.Group, done.Leader)
	}
	return nil
}

// Run confirms to all groups that the wall clocks are correct.
func (c *AcceptClockCmd) Run(env *shell.Env) error {
	var groups []cluster.AcceptedClock
	path := "/accept-clock"
	if c.Backwards {
		path += "/backwards"
	}
	err := c.Client.callAdmin(env.Context, http.MethodPost, c.Client.Admin, path, &groups)
	if err != nil {
		return err
	}
	if printed, err := c.Client.Print(env, groups); printed {
		return err
	}
	for _, g := range groups {
		if g.CorrectedNS > 0 && (!c.Backwards || g.CorrectedNS >= int64(time.Second)) {
			env.Line("The clock of group %d was corrected forward by %v.", g.Group, time.Duration(g.CorrectedNS))
		}
		if g.OffsetNS > 0 {
			env.Line("Set times and schedules of group %d follow the wall clocks. Its timestamps stay %v ahead.",
				g.Group, time.Duration(g.OffsetNS).Round(time.Second))
		}
	}
	env.Line("All %d groups accept the wall clocks.", len(groups))
	return nil
}

// Run removes a node from the cluster.
func (c *RemoveCmd) Run(env *shell.Env) error {
	path := "/remove?" + url.Values{"node": {c.Node}}.Encode()
	var done admin.Health
	if err := c.Client.callAdmin(env.Context, http.MethodPost, c.Client.Admin, path, &done); err != nil {
		return err
	}
	if printed, err := c.Client.Print(env, done); printed {
		return err
	}
	env.Line("Node %s is being removed; holdfast cluster members shows when it has left every group.", c.Node)
	return nil
}

// Run makes the node at --admin leave its cluster.
func (c *LeaveCmd) Run(env *shell.Env) error {
	var done admin.Health
	if err := c.Client.callAdmin(env.Context, http.MethodPost, c.Client.Admin, "/leave", &done); err != nil {
		return err
	}
	if printed, err := c.Client.Print(env, done); printed {
		return err
	}
	env.Line("The node at %s has left its cluster and is shutting down.", c.Client.Admin)
	return nil
}
