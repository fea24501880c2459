package chain

import (
	"context"
	"maps"
	"slices"
	"time"
)

// abandonedAfter is the age at which a base without its last part is deleted.
const abandonedAfter = 24 * time.Hour

// Prune deletes the objects that no restore to the period keep before a segment needs, and returns how many those were.
// It keeps that segment's bases and the ones before them in any case, so a clock that jumps forward cannot empty an archive.
func (c *Catalog) Prune(ctx context.Context, tipID string, keep time.Duration) (deleted int, err error) {
	current := c.ChainTo(tipID)
	if len(current) == 0 {
		return 0, nil
	}
	now := current[len(current)-1].Time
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
		orphaned := c.links[part.from] == nil && age > keep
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
	if current[previous].Time.Before(horizon) {
		horizon = current[previous].Time
	}
	expired := maps.Clone(c.links)
	for chain := range c.chains() {
		if chain[len(chain)-1].Time.Before(horizon) {
			continue
		}
		first := 0
		if floor := chain.lastRestorableAt(horizon); floor >= 0 {
			first, err = c.firstNeededBy(ctx, chain, floor)
		}
		if err != nil && !IsLoss(err) { // after a loss, the chain stays whole until its later bases suffice
			return nil, err
		}
		for _, link := range chain[first:] {
			delete(expired, link.ID)
		}
	}
	return expired, nil
}
