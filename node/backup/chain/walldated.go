package chain

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

// Release 0.8.0 dates a cut by the wall clock of the node that was asked, which may be wrong by any amount. A plan therefore
// compares such a date with those of the entries, and believes the one that promises less.

// extendPastWrongDates moves the last segment of a plan forward, until no later one has an entry from before a moment. If
// the chain does not continue that far, the floor moves too.
func (c *Catalog) extendPastWrongDates(
	ctx context.Context, chain Chain, floor, last int, moment time.Time,
) (newFloor, newLast int, _ error) {
	end, err := c.head(ctx, chain[last])
	if err != nil || !end.Cut.IsWallDated() {
		return floor, last, err
	}
	needed := last
	for _, group := range end.groups() {
		position, err := c.lastWithEntryBefore(ctx, chain, last, group, moment)
		if err != nil {
			return 0, 0, err
		}
		needed = max(needed, position)
	}
	for needed < len(chain) && !chain[needed].restorable {
		needed++
	}
	if needed == len(chain) {
		return 0, 0, fmt.Errorf("a restorable segment after %s, whose node had a wrong clock, %w",
			chain[last].key, objectstore.ErrMissing)
	}
	start := needed
	for start > floor && chain.previousRestorable(start) >= 0 {
		start = chain.previousRestorable(start)
	}
	return start, needed, nil
}

// lastWithEntryBefore returns the last segment that can have an entry of a group from before a moment. That is the one at
// last, unless the next entry of the group is from before the moment.
func (c *Catalog) lastWithEntryBefore(
	ctx context.Context, chain Chain, last int, group uint32, moment time.Time,
) (int, error) {
	mark := c.heads[chain[last].ID].Tracks[group].Last
	if mark.AppendedAt > moment.UnixNano() {
		return last, nil
	}
	next, err := c.firstWhere(ctx, chain, last+1, func(s *Segment) bool { return s.Tracks[group].Last.Index != mark.Index })
	if err != nil || next == len(chain) {
		return last, err
	}
	s, err := c.archive.ReadSegment(ctx, chain[next])
	if IsLoss(err) { // an export of an earlier moment is the remedy for a loss
		return last, nil
	}
	if err != nil {
		return last, err
	}
	entries, err := shipping.DecodeEntries(s.Tracks[group].Entries)
	if err != nil || len(entries) == 0 || entries[0].AppendedAt > moment.UnixNano() {
		return last, err
	}
	later, err := c.firstWhere(ctx, chain, next, func(s *Segment) bool {
		at := s.Tracks[group].Last.AppendedAt
		return at == 0 || at > moment.UnixNano()
	})
	return min(later, max(chain.LastRestorable(), next)), err
}

// newestEntry returns the latest date among the last entries of the segment at a position, and the position at which the
// last of them has arrived.
func (c *Catalog) newestEntry(ctx context.Context, chain Chain, position int) (date time.Time, arrival int, err error) {
	end := c.heads[chain[position].ID]
	arrival, err = c.firstWhere(ctx, chain[:position], 0, func(s *Segment) bool { return compareLogs(s, end) >= 0 })
	return end.newestEntry(), arrival, err
}

// newestEntry returns the latest date among the last entries of a segment's groups, or the zero time.
func (s *Segment) newestEntry() (date time.Time) {
	for _, track := range s.Tracks {
		if at := time.Unix(0, track.Last.AppendedAt).UTC(); track.Last.AppendedAt != 0 && at.After(date) {
			date = at
		}
	}
	return date
}

// reachedBy returns the moment before which the segment at a position has everything. That is the start of its cut, unless
// the newest entries are dated long before a cut that lacked them.
func (c *Catalog) reachedBy(ctx context.Context, chain Chain, position int) (time.Time, error) {
	end, err := c.head(ctx, chain[position])
	if err != nil {
		return time.Time{}, err
	}
	if !end.Cut.IsWallDated() {
		return end.Cut.Began, nil
	}
	newest, arrival, err := c.newestEntry(ctx, chain, position)
	if err != nil || arrival == 0 || !chain[arrival-1].restorable || chain[arrival-1].leaderless {
		return end.Cut.Began, err
	}
	if newest.IsZero() || chain[arrival-1].Time.Sub(newest) <= clockSlack || newest.After(end.Cut.Began) {
		return end.Cut.Began, nil
	}
	return newest, nil
}

// isDatedBehind reports whether the segment at a position only seems to end by a moment. It then has entries from after that
// moment, which are dated long after the cut that they arrived with.
func (c *Catalog) isDatedBehind(ctx context.Context, chain Chain, position int, moment time.Time) (bool, error) {
	s, err := c.head(ctx, chain[position])
	if err != nil || !s.Cut.IsWallDated() {
		return false, err
	}
	newest, arrival, err := c.newestEntry(ctx, chain, position)
	return newest.After(moment) && newest.Sub(chain[arrival].Time) > clockSlack, err
}

// isRefuted reports whether a plan ends with a wall-dated cut, and any chain has further entries from before its moment.
// If the next entries are lost, nothing shows that the cluster was idle, so the plan must end with its newest entry.
func (c *Catalog) isRefuted(ctx context.Context, p *Plan) (bool, error) {
	if !p.end.Cut.IsWallDated() {
		return false, nil
	}
	settled := p.Moment.Add(-time.Second) // an entry that is appended just before a cut is confirmed after it
	newest := p.end.newestEntry()
	restsOnCut := p.end.Cut.Began.Sub(newest) > clockSlack && p.Moment.After(newest)
	for _, tip := range c.Tips() {
		chain := c.ChainTo(tip.ID)
		further, err := c.firstWhere(ctx, chain, 0, func(s *Segment) bool { return compareLogs(s, p.end) > 0 })
		if err != nil {
			return false, err
		}
		if further == len(chain) {
			continue
		}
		isUnproven := restsOnCut && c.followsLoss(chain, further, p.end)
		if isUnproven || c.heads[chain[further].ID].addsEntriesBefore(p.end, settled) {
			return true, nil
		}
	}
	return false, nil
}

// followsLoss reports whether the entries that follow end may be lost, given the position of the first segment that is
// unreadable or further than end.
func (c *Catalog) followsLoss(chain Chain, further int, end *Segment) bool {
	if further == 0 {
		return chain[0].parent != noParent
	}
	previous := c.heads[chain[further-1].ID]
	return c.heads[chain[further].ID] == nil && previous != nil && compareLogs(previous, end) == 0
}

// addsEntriesBefore reports whether s has a group that is further than in other, and whose last entry is from before a
// moment. It is false for a nil s.
func (s *Segment) addsEntriesBefore(other *Segment, moment time.Time) bool {
	if s == nil {
		return false
	}
	for group, track := range s.Tracks {
		last, known := track.Last, other.Tracks[group]
		isCurrent := other.Cut.Groups[group].Index != 0 && !known.Position.Lagging // otherwise the plan says what it lacks
		if isCurrent && last.Index > known.Last.Index && last.AppendedAt != 0 && last.AppendedAt < moment.UnixNano() {
			return true
		}
	}
	return false
}
