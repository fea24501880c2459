package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// shownRemovals is how many of the newest removals queue info lists.
const shownRemovals = 5

// Validate is called by the parser.
func (u *undoCmd) Validate() error {
	if len(u.Removals) > 0 && u.Since != nil {
		return errors.New("give either the numbers of removals or --since")
	}
	return nil
}

// Run resumes the jobs of purges and cancels, or lists those removals.
func (u *undoCmd) Run(p *natsclient.Process) error {
	return run(p, &u.Client, func(ctx context.Context, c *client) error {
		if _, err := c.Queue(ctx, u.Name); err != nil {
			return err
		}
		c.WaitForLeaders()
		if len(u.Removals) > 0 {
			return u.undo(ctx, c, u.Removals)
		}
		removals, err := c.Jobs.Removals(ctx, u.Name, 0)
		if err != nil {
			return err
		}
		if u.Since == nil {
			return c.Print(append([]jsapi.JobRemoval{}, removals...), func(w io.Writer) { u.list(w, c, removals) })
		}
		return u.undoRecent(ctx, c, removals)
	})
}

func (u *undoCmd) list(w io.Writer, c *client, removals []jsapi.JobRemoval) {
	if len(removals) == 0 {
		line(w, "%s has no purge or cancel to undo.", u.Name)
		return
	}
	line(w, "NUMBER\tTIME\tREMOVAL\tREMOVED\tKEPT\tSTATE")
	for i := range removals {
		r := &removals[i]
		line(w, "%d\t%s\t%s\t%d\t%d\t%s", r.Number, r.Time.Format(time.RFC3339), nameOf(r), r.Removed, r.Kept, stateOf(r))
	}
	line(w, "\nUndo one with: %s", c.CommandLine("holdfast", "queue", "undo", u.Name, "NUMBER"))
}

// nameOf returns the action of a removal with its selection, as in "cancel, state ready, by tenant".
func nameOf(r *jsapi.JobRemoval) string {
	words, s := []string{r.Action}, orZero(r.Selection)
	fields := [][2]string{
		{"state", string(s.State)},
		{"task", s.Task},
		{"filter", s.Filter},
		{"by", strings.Join(r.Hashed, " and ")},
	}
	for _, field := range fields {
		if field[1] != "" {
			words = append(words, field[0]+" "+field[1])
		}
	}
	return strings.Join(words, ", ")
}

func stateOf(r *jsapi.JobRemoval) string {
	switch {
	case r.Undoing:
		return "being undone"
	case r.Permanent != "":
		return "permanent, because " + r.Permanent
	case r.Undone && r.Kept == 0:
		return "undone"
	case r.Undone:
		return "partly undone, kept until " + r.Expires.Format(time.RFC3339)
	}
	return "kept until " + r.Expires.Format(time.RFC3339)
}

// undoRecent undoes the removals within --since. It asks first, because applications may have made some of them.
func (u *undoCmd) undoRecent(ctx context.Context, c *client, removals []jsapi.JobRemoval) error {
	var numbers []uint64
	var kept uint64
	for i := range removals {
		if r := &removals[i]; time.Since(r.Time) <= *u.Since {
			numbers = append(numbers, r.Number)
			kept += r.Kept
		}
	}
	switch {
	case len(numbers) == 0:
		return fmt.Errorf("%s has no purge or cancel of the last %s; list all with: %s", u.Name,
			natsclient.Duration(*u.Since), c.CommandLine("holdfast", "queue", "undo", u.Name))
	case len(numbers) > jsapi.MaxJobListScan:
		return fmt.Errorf("--since selects %d removals, and one undo takes up to %d; give a shorter time first",
			len(numbers), jsapi.MaxJobListScan)
	case len(numbers) > 1 && !u.Force:
		action := fmt.Sprintf("undo %s of %s, with %s", count(uint64(len(numbers)), "removal"), u.Name, count(kept, "job"))
		if err := c.Confirm(ctx, action); err != nil {
			return err
		}
	}
	return u.undo(ctx, c, numbers)
}

func (u *undoCmd) undo(ctx context.Context, c *client, numbers []uint64) error {
	removals, err := c.Jobs.Undo(ctx, u.Name, numbers, c.Progress("Resumed %d jobs so far."))
	if err != nil && len(removals) > 0 {
		return fmt.Errorf("%w; the undo continues in the cluster, and repeating the command reports its result", err)
	}
	if err != nil {
		return err
	}
	var problems []error
	for i := range removals {
		switch r := &removals[i]; {
		case r.Error != "":
			problems = append(problems, fmt.Errorf("removal %d still has %s, because the queue has no space for them: %s; "+
				"make space, and repeat the command", r.Number, count(r.Kept, "job"), r.Error))
		case r.Permanent != "" && r.Removed > 0:
			problems = append(problems, fmt.Errorf("removal %d cannot be undone, because %s", r.Number, r.Permanent))
		}
	}
	return cmp.Or(c.Print(removals, func(w io.Writer) { describeUndo(w, removals) }), errors.Join(problems...))
}

func describeUndo(w io.Writer, removals []jsapi.JobRemoval) {
	for i := range removals {
		r := &removals[i]
		line(w, "Removal %d (%s) had %s. Resumed %d.", r.Number, nameOf(r),
			jobsAndSchedules(r.Removed-r.Schedules, r.Schedules), r.Resumed)
		for _, why := range slices.Sorted(maps.Keys(r.Omitted)) {
			line(w, "  Omitted %d: %s.", r.Omitted[why], r.ExplainOmitted(why))
		}
	}
}

// keptRemovals returns the newest removals that keep jobs. It returns none if they cannot be listed, as without permission.
func (c *client) keptRemovals(ctx context.Context, queue string) (removals []jsapi.JobRemoval) {
	_ = c.IfPermitted(ctx, func(ctx context.Context) (err error) {
		removals, err = c.Jobs.Removals(ctx, queue, 0)
		return err
	})
	removals = slices.DeleteFunc(removals, func(r jsapi.JobRemoval) bool { return r.Kept == 0 })
	return removals[max(len(removals)-shownRemovals, 0):]
}

func describeRemovals(w io.Writer, removals []jsapi.JobRemoval) {
	for i := range removals {
		r := &removals[i]
		line(w, "Removal %d\t%s: %s, %s", r.Number, nameOf(r), count(r.Kept, "job"), stateOf(r))
	}
}
