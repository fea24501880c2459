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
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// movePoll is the pause between two requests for the progress of a move.
	movePoll = 100 * time.Millisecond
	// moveProgressEvery is how often that progress is printed.
	moveProgressEvery = 5 * time.Second
)

// Run moves streams, in as many moves as that takes.
func (c *MoveCmd) Run(env *shell.Env) error {
	q, err := c.buildQuery()
	if err != nil {
		return shell.Usage(err)
	}
	moves := []record.MoveStatus{}
	for more := true; more; more = !c.NoWait {
		var move *record.MoveStatus
		if err := c.Client.callAdmin(env.Context, http.MethodPost, c.Client.Admin, "/move?"+q.Encode(), &move); err != nil {
			return err
		}
		if move == nil {
			break
		}
		if err := c.followMove(env, move); err != nil {
			return err
		}
		moves = append(moves, *move)
	}
	printed, err := c.Client.Print(env, moves)
	if !printed && len(moves) == 0 {
		env.Line("There is nothing to move to group %d.", c.To)
	}
	return err
}

func (c *MoveCmd) buildQuery() (url.Values, error) {
	q := url.Values{"to": {strconv.FormatUint(uint64(c.To), 10)}}
	switch {
	case c.All && c.From != 0 && len(c.Streams) == 0 && c.Account == "":
		q.Set("from", strconv.FormatUint(uint64(c.From), 10))
	case !c.All && c.From == 0 && len(c.Streams) > 0:
		q["stream"], q["account"] = c.Streams, []string{c.Account}
	default:
		return nil, errors.New("name the streams to move, or give --all and --from GROUP without streams and --account")
	}
	return q, nil
}

// followMove waits for the end of a move, unless --no-wait is set, and keeps its status up to date.
func (c *MoveCmd) followMove(env *shell.Env, move *record.MoveStatus) error {
	say := func(format string, args ...any) {
		if !c.Client.JSON {
			env.Line(format, args...)
		}
	}
	row, streams := move.MoveRow, strings.Join(move.Streams, ", ")
	move.Phase = record.MoveCopying
	if say("Moving %s from group %d to group %d.", streams, row.From, row.To); c.NoWait {
		return nil
	}
	path := "/move?" + url.Values{
		"id": {row.ID}, "from": {fmt.Sprint(row.From)}, "to": {fmt.Sprint(row.To)},
		"account": {row.Account}, "stream": row.Streams[:1],
	}.Encode()
	for shown := time.Now(); ; {
		select {
		case <-time.After(movePoll):
		case <-env.Context.Done():
		}
		var status record.MoveStatus
		if err := c.Client.Get(env.Context, path, &status); err != nil {
			return fmt.Errorf(`%w; the move continues, and "holdfast cluster status" shows it`, err)
		}
		*move, move.MoveRow = status, row
		switch {
		case move.Phase == record.MoveAborted:
			return fmt.Errorf("the move was aborted, and group %d keeps %s: %s", row.From, streams, move.Reason)
		case move.Phase == record.MoveDone:
			say("Group %d now serves %s.", row.To, streams)
			return nil
		case time.Since(shown) >= moveProgressEvery:
			shown = time.Now()
			say("%d%% copied (%s).", move.Percent, move.Phase)
		}
	}
}
