package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/recovery"
)

// DropGroupCmd is "holdfast cluster drop-group".
type DropGroupCmd struct {
	Client  Flags  `embed:""`
	Group   uint32 `arg:"" help:"Number of the stream group."`
	Confirm bool   `help:"Give up its streams for good. Without this, the command only lists them."`
}

// Run drops a group that has no survivor, or fails with a list of the streams that would be lost.
func (c *DropGroupCmd) Run(env *shell.Env) error {
	var result recovery.Dropped
	path := fmt.Sprintf("/drop-group?group=%d&confirm=%t", c.Group, c.Confirm)
	if err := c.Client.callAdmin(env.Context, http.MethodPost, c.Client.Admin, path, &result); err != nil {
		return err
	}
	printed, err := c.Client.Print(env, result)
	if !printed && len(result.Streams) > 0 {
		rows := [][]string{{"ACCOUNT", "STREAM"}}
		for _, s := range result.Streams {
			rows = append(rows, []string{quoteUnprintable(s.Account), quoteUnprintable(s.Name)})
		}
		err = env.Table(rows)
	}
	switch {
	case err != nil:
		return err
	case !result.Done:
		return shell.Usage(fmt.Errorf("nothing was changed; add --confirm to give up group %d and its streams (%d) for good",
			c.Group, len(result.Streams)))
	case !printed:
		env.Line("Group %d was dropped. The names and subjects of its streams are free.", c.Group)
	}
	return nil
}

// quoteUnprintable quotes a name that has characters which a terminal would not show.
func quoteUnprintable(name string) string {
	if quoted := strconv.QuoteToGraphic(name); quoted[1:len(quoted)-1] != name {
		return quoted
	}
	return name
}

// RecoverGroup asks a running cluster to make the replica on the node survivor the only voter of a group.
func (f *Flags) RecoverGroup(ctx context.Context, group uint32, survivor string) (result recovery.Recovered, err error) {
	query := url.Values{"group": {strconv.FormatUint(uint64(group), 10)}, "survivor": {survivor}}
	err = f.callAdmin(ctx, http.MethodPost, f.Admin, "/recover?"+query.Encode(), &result)
	return result, err
}
