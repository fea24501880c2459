package operate

import (
	"fmt"
	"net/http"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// GroupsCmd is "holdfast cluster groups".
type GroupsCmd struct {
	Client Flags `embed:""`
	Count  *int  `arg:"" optional:"" help:"Number of groups, from the nodes' --groups to 64. Without it, nothing changes."`
}

// groupCount is the reply to GET /groups.
type groupCount struct {
	Wanted int      `json:"wanted"`
	Open   []uint32 `json:"open"`
}

// Run shows the stream groups, or sets their number and waits for the new ones.
func (c *GroupsCmd) Run(env *shell.Env) error {
	var groups groupCount
	err := c.Client.Get(env.Context, "/groups", &groups)
	if err == nil && c.Count != nil {
		err = c.setGroups(env, &groups)
	}
	if err != nil {
		return err
	}
	if printed, err := c.Client.Print(env, groups); printed {
		return err
	}
	env.Line("Groups wanted: %d. Groups that take streams: %v.", groups.Wanted, groups.Open)
	switch {
	case c.Count == nil:
	case len(groups.Open) > groups.Wanted:
		env.Line("Groups that the cluster does not need are emptied and retired after ten minutes.")
	case groups.Wanted > 1:
		env.Line(`Busy queues are spread over them within minutes; "holdfast cluster status" shows the moves.`)
		env.Line("Leave --groups as it is, also on new nodes.")
	}
	return nil
}

func (c *GroupsCmd) setGroups(env *shell.Env, groups *groupCount) error {
	path := fmt.Sprint("/groups?count=", *c.Count)
	if err := c.Client.callAdmin(env.Context, http.MethodPost, c.Client.Admin, path, &struct{}{}); err != nil {
		return err
	}
	for deadline := time.Now().Add(c.Client.Timeout); groups.Wanted != *c.Count || len(groups.Open) < *c.Count; {
		if time.Now().After(deadline) {
			return fmt.Errorf("only %d of %d groups are open after %v; the setting stays, and the others open once every "+
				`node is up; see "holdfast cluster status"`, len(groups.Open), *c.Count, c.Client.Timeout)
		}
		select {
		case <-time.After(movePoll):
		case <-env.Context.Done():
		}
		if err := c.Client.Get(env.Context, "/groups", groups); err != nil {
			return fmt.Errorf("%w; the setting stays, and the cluster continues to open its groups", err)
		}
	}
	return nil
}
