package chain

import (
	"context"
	"fmt"
	"time"
)

// longestIdleStep is well above the time between two segments of an idle cluster.
const longestIdleStep = 2 * time.Minute

// checkNotSkipped fails for a moment that the dates have skipped after floor, because the cluster's clock jumped too far.
// The archive shows that by a later repair, which has raised the clock's offset by no more than the jump.
func (c *Catalog) checkNotSkipped(ctx context.Context, chain Chain, floor int, moment time.Time) error {
	next := floor + 1
	for next < len(chain) && !chain[next].Time.After(moment) {
		next++
	}
	if next == len(chain) || chain[next].Time.Sub(chain[next-1].Time) <= longestIdleStep {
		return nil
	}
	s, err := c.head(ctx, chain[next])
	if err != nil || s.Cut.IsWallDated() {
		return err
	}
	by, err := c.nextRepair(ctx, *s.Cut.ClockOffset)
	if err != nil || by == 0 || chain[next].Time.Sub(moment) > by+clockSlack {
		return err
	}
	previous, err := c.head(ctx, chain[next-1])
	jump := chain[next].Time.Sub(chain[next-1].Time)
	if err != nil || (jump < by-clockSlack && !previous.Cut.IsWallDated()) { // a wall clock may hide a part of the jump
		return err
	}
	return fmt.Errorf("the cluster's clock was %v ahead at %s, until it was repaired; add that to --at",
		by.Round(time.Second), moment.UTC().Format(TimeLayout))
}

// nextRepair returns by how much the clock's offset next rose from a value, or 0.
func (c *Catalog) nextRepair(ctx context.Context, offset time.Duration) (by time.Duration, _ error) {
	isLater := func(s *Segment) bool { return s != nil && !s.Cut.IsWallDated() && *s.Cut.ClockOffset > offset }
	for _, tip := range c.Tips() {
		chain := c.ChainTo(tip.ID)
		first, err := c.firstWhere(ctx, chain, 0, isLater)
		if err != nil {
			return 0, err
		}
		if first == len(chain) || !isLater(c.heads[chain[first].ID]) {
			continue
		}
		if rise := *c.heads[chain[first].ID].Cut.ClockOffset - offset; by == 0 || rise < by {
			by = rise
		}
	}
	return by, nil
}
