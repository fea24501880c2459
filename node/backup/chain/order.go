package chain

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/replication"
)

// The dates in the names can go back, so they never decide which of several chains is the newest.

// Tips returns the segments without a child, the latest date first.
func (c *Catalog) Tips() []*Link {
	tips := maps.Clone(c.links)
	for _, link := range c.links {
		delete(tips, link.parent)
	}
	return slices.SortedFunc(maps.Values(tips), func(a, b *Link) int {
		return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.ID, b.ID))
	})
}

// compareProgress is positive if a is further in the cluster's logs than b. Among the cuts that have it, the cluster clock
// gives the same order, and also puts a rolled-back disk after the entries that it has lost.
func compareProgress(a, b *Segment) int {
	if !a.Cut.IsWallDated() && !b.Cut.IsWallDated() {
		if order := a.Cut.ClusterTime().Compare(b.Cut.ClusterTime()); order != 0 {
			return order
		}
	}
	return cmp.Or(compareLogs(a, b), cmp.Compare(trust(a), trust(b)))
}

// compareLogs compares only the last entries. Group 0 comes first, because it orders the arrival and the removal of groups.
func compareLogs(a, b *Segment) int {
	var lead int64
	for group, track := range a.Tracks {
		if other, tracked := b.Tracks[group]; tracked {
			lead += int64(track.Last.Index - other.Last.Index)
		}
	}
	const metadata = replication.Metadata
	return cmp.Or(cmp.Compare(a.Tracks[metadata].Last.Index, b.Tracks[metadata].Last.Index), cmp.Compare(lead, 0))
}

// trust is higher for a cut with the cluster's clock.
func trust(s *Segment) int {
	if s.Cut.IsWallDated() {
		return 0
	}
	return 1
}

// inLogOrder sorts segments, the furthest in the cluster's logs first. An unreadable segment ranks as its nearest readable
// ancestor. If it has none, it comes first or last, depending on its date.
func (c *Catalog) inLogOrder(ctx context.Context, links []*Link) ([]*Link, error) {
	if len(links) < 2 {
		return links, nil
	}
	var ranked, unranked []*Link
	ranks := make(map[*Link]*Segment)
	for _, link := range links {
		s, err := c.nearestReadable(ctx, link)
		switch {
		case err != nil:
			return nil, err
		case s == nil:
			unranked = append(unranked, link)
		default:
			ranked, ranks[link] = append(ranked, link), s
		}
	}
	slices.SortStableFunc(ranked, func(a, b *Link) int {
		return cmp.Or(compareProgress(ranks[b], ranks[a]), b.Time.Compare(a.Time))
	})
	for _, link := range unranked {
		if len(ranked) > 0 && link.Time.After(ranked[0].Time) {
			ranked = slices.Insert(ranked, 0, link)
		} else {
			ranked = append(ranked, link)
		}
	}
	return ranked, nil
}

// nearestReadable returns a segment, or else its nearest ancestor that is not lost, or nil.
func (c *Catalog) nearestReadable(ctx context.Context, link *Link) (*Segment, error) {
	for ; link != nil; link = c.links[link.parent] {
		if s, err := c.head(ctx, link); !IsLoss(err) {
			return s, err
		}
	}
	return nil, nil
}

// Newest returns the segment that is furthest in the cluster's logs, without its entries. Both results are nil if the
// catalog has no segment. After a loss, only the link is set.
func (c *Catalog) Newest(ctx context.Context) (*Link, *Segment, error) {
	tips, err := c.inLogOrder(ctx, c.Tips())
	if err != nil || len(tips) == 0 {
		return nil, nil, err
	}
	s, err := c.head(ctx, tips[0])
	return tips[0], s, err
}

// newestRestorable returns the chain that ends with the restorable segment that is furthest in the logs, or nil.
func (c *Catalog) newestRestorable(ctx context.Context) (Chain, error) {
	var ends []*Link
	for _, tip := range c.Tips() {
		chain := c.ChainTo(tip.ID)
		if last := chain.LastRestorable(); last >= 0 {
			ends = append(ends, chain[last])
		}
	}
	ends, err := c.inLogOrder(ctx, ends)
	if err != nil || len(ends) == 0 {
		return nil, err
	}
	return c.ChainTo(ends[0].ID), nil
}
