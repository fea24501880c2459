package chain

import (
	"context"
	"slices"
	"time"
)

// MaxShortfall is how much earlier than the requested moment an export may end. Shorter gaps are not reported.
const MaxShortfall = 5 * time.Second

// A Range is a period in which the cluster can be restored to any moment.
type Range struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// Ranges returns the restorable periods, the oldest first. It reads few objects, so it does not notice every corrupt one.
func (c *Catalog) Ranges(ctx context.Context) ([]Range, error) {
	var all []Range
	usable := make(map[*Link]bool)
	for _, tip := range c.Tips() {
		chain := c.ChainTo(tip.ID)
		var previous *Link
		continuous := false
		if err := c.findUsable(ctx, chain, usable); err != nil {
			return nil, err
		}
		for _, link := range chain {
			continuous = continuous && link.continues
			if !usable[link] {
				continue
			}
			if continuous && link.Time.After(previous.Time) {
				all[len(all)-1].To = link.Time
			} else {
				all = append(all, Range{link.Time, link.Time})
			}
			previous, continuous = link, true
		}
	}
	slices.SortFunc(all, func(a, b Range) int { return a.From.Compare(b.From) })
	var merged []Range
	for _, r := range all {
		if n := len(merged); n == 0 || r.From.Sub(merged[n-1].To) > MaxShortfall {
			merged = append(merged, r)
		} else if r.To.After(merged[n-1].To) {
			merged[n-1].To = r.To
		}
	}
	return merged, nil
}

// findUsable records for each restorable segment whether its bases and earlier segments are all listed, unless a fork has
// done so. Neighbours mostly have the same bases, so it halves the chain until both ends of a part have the same ones.
func (c *Catalog) findUsable(ctx context.Context, chain Chain, usable map[*Link]bool) error {
	var positions []int
	for i, link := range chain {
		if _, known := usable[link]; link.restorable && !known {
			positions = append(positions, i)
		}
	}
	for pending := [][]int{positions}; len(pending) > 0 && len(positions) > 0; pending = pending[1:] {
		part := pending[0]
		first, last := part[0], part[len(part)-1]
		firstBases, errFirst := c.listedBases(ctx, chain, first)
		lastBases, errLast := c.listedBases(ctx, chain, last)
		for _, err := range []error{errFirst, errLast} {
			if err != nil && !IsLoss(err) {
				return err
			}
		}
		switch {
		case first != last && (firstBases == nil || !slices.Equal(firstBases, lastBases)):
			pending = append(pending, part[:len(part)/2], part[len(part)/2:])
		default:
			for _, i := range part {
				usable[chain[i]] = errFirst == nil
			}
		}
	}
	return nil
}

// listedBases returns the bases of a restorable segment, or nil if that is unreadable. The error is a loss if any object
// that it needs is missing.
func (c *Catalog) listedBases(ctx context.Context, chain Chain, position int) (bases []string, err error) {
	s, err := c.head(ctx, chain[position])
	if err != nil {
		return nil, err
	}
	for _, group := range s.groups() {
		bases = append(bases, s.Tracks[group].Base.Name+s.Tracks[group].Base.From)
	}
	_, err = c.firstNeeded(chain[:position+1], s)
	return bases, err
}
