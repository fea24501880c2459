package offline

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/recovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Run makes one node the only voter of every group, or of those that are named.
func (c *RecoverCmd) Run(env *shell.Env) error {
	var groups []recovery.Recovered
	var err error
	switch {
	case c.Dir != "":
		groups, err = c.recoverStopped(env)
	case len(c.Group) > 0:
		groups, err = c.recoverRunning(env)
	default:
		return shell.Usage(errors.New("give the data directory of the stopped survivor, or --group for a running cluster"))
	}
	if len(groups) > 0 {
		err = errors.Join(err, c.printResult(env, groups))
	}
	switch {
	case err != nil || c.Client.JSON:
	case len(c.Group) == 0:
		env.Line("\n%s is the only voter now. Start it as before; other nodes join it with empty data directories.",
			c.Survivor)
	case c.Dir != "":
		env.Line("\nStart %s as before. Other nodes keep their data directories, and copy these groups from it.", c.Survivor)
	default:
		env.Line("\nOther nodes now copy these groups from %s. Keep it running until holdfast cluster status shows "+
			"their voters.", c.Survivor)
	}
	return err
}

func (c *RecoverCmd) recoverRunning(env *shell.Env) (groups []recovery.Recovered, err error) {
	for _, group := range c.Group {
		g, err := c.Client.RecoverGroup(env.Context, group, c.Survivor)
		if err != nil {
			return groups, err
		}
		groups = append(groups, g)
	}
	return groups, nil
}

func (c *RecoverCmd) recoverStopped(env *shell.Env) (groups []recovery.Recovered, err error) {
	s, err := openDataDir(c.Dir)
	if err != nil {
		return nil, err
	}
	if s.lock == nil {
		return nil, shell.Usage(fmt.Errorf("%s: no node has ever run in this directory", c.Dir))
	}
	defer func() { err = errors.Join(err, s.lock.Release()) }()
	if s.identityErr == nil && s.identity.Node != c.Survivor {
		return nil, shell.Usage(fmt.Errorf("--survivor is %q, but %s is the data directory of %q",
			c.Survivor, s.dir, s.identity.Node))
	}
	var done []replication.Recovered
	if cfg := (replication.Config{NodeID: c.Survivor, Dir: s.dir, Logger: zap.NewNop()}); len(c.Group) > 0 {
		done, err = replication.RecoverGroups(cfg, c.Group)
	} else {
		if s.identityErr != nil && !c.Client.JSON {
			env.Line("%v; rewriting the file.", s.identityErr)
		}
		done, err = replication.Recover(cfg)
	}
	for _, g := range done {
		groups = append(groups, recovery.Recovered{
			Group: g.Group, Before: g.Before, Server: g.Server, LastIndex: g.LastIndex, LastTerm: g.LastTerm,
		})
	}
	return groups, withRemedy(err)
}

func withRemedy(err error) error {
	switch {
	case errors.Is(err, replication.ErrPartial):
		return shell.Usage(fmt.Errorf("%w; nothing was changed, because evicting the other nodes would lose those groups: "+
			"name the groups that have lost their majority with --group, 0 first", err))
	case errors.Is(err, replication.ErrNotPlaced):
		return shell.Usage(fmt.Errorf("--group: %w; recover all groups together, without --group", err))
	case errors.Is(err, record.ErrNotFound):
		return shell.Usage(err)
	}
	return err
}

func (c *RecoverCmd) printResult(env *shell.Env, groups []recovery.Recovered) error {
	if printed, err := c.Client.Print(env, groups); printed {
		return err
	}
	rows := [][]string{{"GROUP", "VOTERS BEFORE", "VOTER NOW", "LAST ENTRY"}}
	for _, g := range groups {
		rows = append(rows, []string{
			strconv.Itoa(int(g.Group)), strings.Join(g.Before, ", "), g.Server,
			fmt.Sprintf("%d of term %d", g.LastIndex, g.LastTerm),
		})
	}
	return env.Table(rows)
}
