package chain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

// abandonedAfter is the age at which a base without its last part is deleted.
const abandonedAfter = 24 * time.Hour

// Prune deletes the objects that no restore to the period keep before a segment needs, and returns how many those were.
// It keeps that segment's bases and the ones before them in any case, so a clock that jumps forward cannot empty an archive.
func (c *Catalog) Prune(ctx context.Context, tipID string, keep time.Duration) (deleted int, err error) {
	current := c.ChainTo(tipID)
	if len(current) == 0 {
		return 0, fmt.Errorf("the segment %s %w", tipID, objectstore.ErrMissing)
	}
	tip, err := c.head(ctx, current[len(current)-1])
	if err != nil {
		return 0, err
	}
	now := tip.Cut.Ended
	if tip.Cut.IsWallDated() && now.After(time.Now()) { // one node's clock must not shorten the period
		now = time.Now()
	}
	expired, err := c.expiredSegments(ctx, current, now.Add(-keep))
	if err != nil {
		return 0, err
	}
	var keys []string // the oldest first, so that an interruption leaves no hole in a chain
	for _, link := range slices.SortedFunc(maps.Values(expired), func(a, b *Link) int { return a.Time.Compare(b.Time) }) {
		keys = append(keys, link.key)
	}
	complete := make(map[string]bool)
	for _, part := range c.parts {
		complete[part.base] = complete[part.base] || part.isLast
	}
	for _, part := range c.parts {
		age := now.Sub(part.time)
		orphaned := c.links[part.from] == nil && age.Abs() > keep
		if expired[part.from] != nil || orphaned || (!complete[part.base] && age > abandonedAfter) {
			keys = append(keys, part.key)
		}
	}
	return c.deleteObjects(ctx, keys, now.Add(-keep))
}

// expiredSegments returns the segments that no restore to horizon or later needs, by their IDs.
func (c *Catalog) expiredSegments(ctx context.Context, current Chain, horizon time.Time) (map[string]*Link, error) {
	newest := current.LastRestorable()
	if newest < 0 {
		return nil, nil
	}
	beforeBases, err := c.firstNeededBy(ctx, current, newest)
	if err != nil {
		return nil, err
	}
	previous := current[:beforeBases+1].LastRestorable()
	if previous < 0 {
		return nil, nil
	}
	oldest, err := c.floorAtHorizon(ctx, current, horizon)
	if err != nil {
		return nil, err
	}
	oldest = min(oldest, previous)
	expired := maps.Clone(c.links)
	for _, tip := range c.Tips() {
		chain := c.ChainTo(tip.ID)
		first, err := c.firstKept(ctx, chain, current[:oldest+1], horizon)
		if err != nil && !IsLoss(err) { // after a loss, the chain stays whole until its later bases suffice
			return nil, err
		}
		for _, link := range chain[first:] {
			delete(expired, link.ID)
		}
	}
	return expired, nil
}

// floorAtHorizon returns the segment from which a restore to horizon continues, or -1. It passes over a wall-dated segment
// that follows one from after horizon, because that node's clock was behind.
func (c *Catalog) floorAtHorizon(ctx context.Context, chain Chain, horizon time.Time) (int, error) {
	firstLater := slices.IndexFunc(chain, func(link *Link) bool { return link.Time.After(horizon) })
	for _, floor := range chain.floorsAt(horizon) {
		if firstLater < 0 || floor < firstLater {
			return floor, nil
		}
		s, err := c.head(ctx, chain[floor])
		if err != nil && !IsLoss(err) {
			return -1, err
		}
		if err == nil && !s.Cut.IsWallDated() {
			return floor, nil
		}
	}
	return -1, nil
}

// firstKept returns the position of a chain's oldest segment that stays, or its length. old is the current chain up to the
// oldest moment that must stay restorable. Only if that is empty do the dates of the chain decide.
func (c *Catalog) firstKept(ctx context.Context, chain, old Chain, horizon time.Time) (int, error) {
	tip := chain[len(chain)-1]
	if len(old) == 0 {
		floor, err := c.floorAtHorizon(ctx, chain, horizon)
		switch {
		case err != nil || floor < 0:
			return 0, err
		case floor == chain.LastRestorable() && tip.Time.Before(horizon):
			return len(chain), nil
		}
		return c.firstNeededBy(ctx, chain, floor)
	}
	oldest := old[len(old)-1]
	if floor := slices.Index(chain, oldest); floor >= 0 {
		return c.firstNeededBy(ctx, chain, floor)
	}
	ordered, err := c.inLogOrder(ctx, []*Link{oldest, tip})
	if err != nil {
		return 0, err
	}
	if ordered[0] == oldest { // the fork has ended before it
		return len(chain), nil
	}
	floor, err := c.floorAtHorizon(ctx, chain, oldest.Time)
	if err != nil || floor < 0 {
		return 0, err
	}
	return c.firstNeededBy(ctx, chain, floor)
}
