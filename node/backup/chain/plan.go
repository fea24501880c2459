package chain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
)

// clockSlack is how far the dates of entries, which leaders give, may differ from those of cuts.
const clockSlack = 5 * time.Second

// TimeLayout is how messages print moments.
const TimeLayout = "2006-01-02T15:04:05.000Z07:00"

// A Plan says how to restore the cluster to one moment. It replays all entries up to a restorable segment, the floor. Each
// group then continues through the later segments, up to its first entry from after the moment.
type Plan struct {
	// Moment is what the plan reaches: its result has everything that was confirmed before.
	Moment time.Time
	// Stale has the groups without a leader, and the earlier moments that they reach.
	Stale map[uint32]time.Time
	// Lagging has the groups that can lack messages which only their leader had confirmed.
	Lagging []uint32

	catalog  *Catalog
	floor    *Segment
	end      *Segment // the last one that is read
	complete Chain    // the segments to replay, which end with the floor
	partial  Chain    // the later ones
}

// CrossesMove reports whether a stream has moved, or a queue was restored, shortly before or after the moment. The groups
// then agree on that stream only as far as the clocks of their leaders do.
func (p *Plan) CrossesMove() bool { return p.floor.Cut.Moves != p.end.Cut.Moves }

// PlanAt returns a plan that ends at most MaxShortfall before a moment. Otherwise the error names the nearest moments.
// A moment after the end of the archive always fails, because the archiver may be about to store it.
func (c *Catalog) PlanAt(ctx context.Context, moment time.Time) (*Plan, error) {
	if !c.reaches(moment) {
		return nil, c.explainUnreachable(ctx, moment, nil)
	}
	tips, err := c.inLogOrder(ctx, c.Tips())
	if err != nil {
		return nil, err
	}
	var failure error
	for _, tip := range tips {
		chain := c.ChainTo(tip.ID)
		for _, floor := range chain.floorsAt(moment) {
			p, err := c.tryFloor(ctx, chain, floor, moment)
			if p != nil || (err != nil && !IsLoss(err)) {
				return p, err
			}
			failure = cmp.Or(failure, err) // a fork may still have the moment
		}
	}
	return nil, c.explainUnreachable(ctx, moment, failure)
}

// tryFloor returns neither a plan nor an error if the chain does not reach a moment from floor.
func (c *Catalog) tryFloor(ctx context.Context, chain Chain, floor int, moment time.Time) (*Plan, error) {
	if moment.Sub(chain[chain.lastToRead(floor, moment)].Time) > MaxShortfall {
		return nil, nil
	}
	if floors := chain.floorsAt(moment); floor != floors[len(floors)-1] {
		if isBehind, err := c.isDatedBehind(ctx, chain, floor, moment); isBehind || err != nil {
			return nil, err
		}
	}
	if err := c.checkNotSkipped(ctx, chain, floor, moment); err != nil {
		return nil, err
	}
	p, err := c.planFrom(ctx, chain, floor, moment)
	if err != nil || moment.Sub(p.Moment) > MaxShortfall {
		return nil, err
	}
	if isRefuted, err := c.isRefuted(ctx, p); isRefuted || err != nil {
		return nil, err
	}
	return p, nil
}

// reaches reports whether a restorable segment ends at a moment or later.
func (c *Catalog) reaches(moment time.Time) bool {
	for _, link := range c.links {
		if link.restorable && !link.Time.Before(moment) {
			return true
		}
	}
	return false
}

// HasMoment reports whether any segment is restorable.
func (c *Catalog) HasMoment() bool { return c.reaches(time.Time{}) }

// PlanLatest returns the plan for the restorable segment that is furthest in the cluster's logs.
func (c *Catalog) PlanLatest(ctx context.Context) (*Plan, error) {
	newest, err := c.newestRestorable(ctx)
	if err != nil {
		return nil, err
	}
	if newest == nil {
		return nil, errNoMoment
	}
	p, err := c.planToEnd(ctx, newest)
	if IsLoss(err) {
		err = c.explainUnreachable(ctx, newest[len(newest)-1].Time, err)
	}
	return p, err
}

var errNoMoment = errors.New(`the archive has no restorable moment; "holdfast archive run" must first store a base of ` +
	"every group")

// planToEnd prefers to stop all groups at the start of the last cut. They were read at slightly different times, so a job
// that a worker passes from one group to another could otherwise be in neither.
func (c *Catalog) planToEnd(ctx context.Context, chain Chain) (*Plan, error) {
	floor := len(chain) - 1
	last, err := c.head(ctx, chain[floor])
	if err != nil {
		return nil, err
	}
	reached, err := c.reachedBy(ctx, chain, floor)
	if err != nil {
		return nil, err
	}
	clocksAgree := reached.Equal(last.Cut.Began) && !last.hasEntryAfter(last.Cut.Ended)
	earlier := chain.previousRestorable(floor)
	if earlier >= 0 && clocksAgree && !chain[earlier].Time.After(reached) {
		if p, err := c.planFrom(ctx, chain, earlier, reached); !IsLoss(err) && (err != nil || !p.CrossesMove()) {
			return p, err
		}
	}
	return c.planBetween(ctx, chain, floor, floor, last.Cut.Began)
}

// previousRestorable returns the restorable segment that the one at a position continues, or -1.
func (c Chain) previousRestorable(position int) int {
	for ; position > 0 && c[position].continues; position-- {
		if c[position-1].restorable {
			return position - 1
		}
	}
	return -1
}

// lastToRead returns the last restorable segment that continues floor and may have entries from before a moment. A group
// without a leader delivers those only once it has one again.
func (c Chain) lastToRead(floor int, moment time.Time) int {
	last := floor
	for i := floor + 1; i < len(c) && c[i].continues; i++ {
		isPast := c[last].Time.Sub(moment) > clockSlack
		wentBack := c[last].Time.After(moment) && c[last].Time.Sub(c[i].Time) > clockSlack
		if wentBack || (isPast && !c[last].leaderless) {
			break
		}
		if c[i].restorable && (!isPast || !c[i].leaderless) {
			last = i
		}
	}
	return last
}

// planFrom lowers the floor if a leader whose clock is ahead has dated one of its entries after the moment.
func (c *Catalog) planFrom(ctx context.Context, chain Chain, floor int, moment time.Time) (*Plan, error) {
	for {
		s, err := c.head(ctx, chain[floor])
		if err != nil {
			return nil, err
		}
		earlier := chain.previousRestorable(floor)
		if earlier < 0 || !s.hasEntryAfter(moment) || moment.Sub(chain[floor].Time) > clockSlack {
			break
		}
		floor = earlier
	}
	floor, last, err := c.extendPastWrongDates(ctx, chain, floor, chain.lastToRead(floor, moment), moment)
	if err != nil {
		return nil, err
	}
	return c.planBetween(ctx, chain, floor, last, moment)
}

func (c *Catalog) planBetween(ctx context.Context, chain Chain, floor, last int, moment time.Time) (*Plan, error) {
	first, err := c.firstNeededBy(ctx, chain, floor)
	if err != nil {
		return nil, err
	}
	end, err := c.head(ctx, chain[last])
	if err != nil {
		return nil, err
	}
	if level := end.Cut.FeatureLevel; level > replication.FeatureLevel {
		return nil, fmt.Errorf("%w: it has feature level %d, and this release supports %d",
			ErrNewer, level, replication.FeatureLevel)
	}
	reached, err := c.reachedBy(ctx, chain, last)
	if err != nil {
		return nil, err
	}
	p := &Plan{
		Moment: moment.UTC(), Stale: make(map[uint32]time.Time), catalog: c, floor: c.heads[chain[floor].ID], end: end,
		complete: chain[first+1 : floor+1], partial: chain[floor+1 : last+1],
	}
	if reached.Before(moment) {
		p.Moment = reached
	}
	p.Lagging = end.LaggingAt(p.Moment)
	for group, track := range end.Tracks {
		if track.AsOf.Before(p.Moment) {
			p.Stale[group] = track.AsOf
		}
	}
	return p, nil
}

// explainUnreachable returns the error for a moment that cannot be restored, either because of a loss or without one.
func (c *Catalog) explainUnreachable(ctx context.Context, moment time.Time, loss error) error {
	ranges, err := c.Ranges(ctx)
	if err != nil {
		return err
	}
	var before, after string
	for _, r := range ranges {
		if r.To.Before(moment) {
			before = r.To.Format(TimeLayout)
		} else if after == "" && r.From.After(moment) {
			after = r.From.Format(TimeLayout)
		}
	}
	nearest := `see "holdfast archive status"`
	switch {
	case before != "" && after != "":
		nearest = fmt.Sprintf("the nearest restorable moments are %s and %s", before, after)
	case before+after != "":
		nearest = "the nearest restorable moment is " + before + after
	}
	cause := "is inside a gap of the archive"
	switch {
	case loss != nil:
		return fmt.Errorf("%w; %s", loss, nearest)
	case len(ranges) == 0:
		return errNoMoment
	case before == "":
		cause = "is before the start of the archive"
	case after == "":
		cause = "is after the end of the archive; a running archiver stores it within --interval, " +
			"or a minute if the cluster is idle"
	}
	return fmt.Errorf("%s %s; %s", moment.UTC().Format(TimeLayout), cause, nearest)
}
