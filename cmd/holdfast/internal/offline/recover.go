package offline

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/shell"
	"github.com/holdfast-mq/holdfast/replication"
)

// Run makes a stopped node the only voter of every group.
func (c *RecoverCmd) Run(env *shell.Env) error {
	s, err := openDataDir(c.Dir)
	if err != nil {
		return err
	}
	if s.lock == nil {
		return shell.Usage(fmt.Errorf("%s: no node has ever run in this directory", c.Dir))
	}
	err = s.recover(env, c.Survivor)
	return errors.Join(err, s.lock.Release())
}

func (s *dataDir) recover(env *shell.Env, survivor string) error {
	if s.identityErr == nil && s.identity.Node != survivor {
		return shell.Usage(fmt.Errorf("--survivor is %q, but %s is the data directory of %q",
			survivor, s.dir, s.identity.Node))
	}
	if s.identityErr != nil {
		env.Line("%v; rewriting the file.", s.identityErr)
	}
	groups, err := replication.Recover(replication.Config{NodeID: survivor, Dir: s.dir, Logger: zap.NewNop()})
	rows := [][]string{{"GROUP", "VOTERS BEFORE", "VOTER NOW", "LAST ENTRY"}}
	for _, g := range groups {
		rows = append(rows, []string{
			strconv.Itoa(int(g.Group)), strings.Join(g.Before, ", "), g.Server,
			fmt.Sprintf("%d of term %d", g.LastIndex, g.LastTerm),
		})
	}
	if len(groups) > 0 {
		if err := env.Table(rows); err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	env.Line("\n%s is the only voter now. Start it as before; other nodes join it with empty data directories.", survivor)
	return nil
}
