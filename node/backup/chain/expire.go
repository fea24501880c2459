package chain

import (
	"context"
	"time"
)

// Period returns the earliest and the latest date among the names of the catalog's objects.
func (c *Catalog) Period() (period Range) {
	include := func(at time.Time) {
		if period.From.IsZero() || at.Before(period.From) {
			period.From = at
		}
		if at.After(period.To) {
			period.To = at
		}
	}
	for _, link := range c.links {
		include(link.Time)
	}
	for _, part := range c.parts {
		include(part.time)
	}
	return period
}

// HasObjectsBeyond reports whether the catalog has an object that an earlier one lacks.
func (c *Catalog) HasObjectsBeyond(earlier *Catalog) bool {
	for key := range c.objects {
		if _, listed := earlier.objects[key]; !listed {
			return true
		}
	}
	return false
}

// DeleteAll deletes every object of the catalog, and returns how many it has deleted. The bases go first, so that what an
// interruption leaves cannot be exported as if it were the cluster's end.
func (c *Catalog) DeleteAll(ctx context.Context, horizon time.Time) (int, error) {
	var keys []string
	for _, part := range c.parts {
		keys = append(keys, part.key)
	}
	for _, link := range c.links {
		keys = append(keys, link.key)
	}
	return c.deleteObjects(ctx, keys, horizon)
}
