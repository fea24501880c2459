package batches

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
)

// A child is shared if it stands in for a duplicate of another parent. It outlasts the parent that has published it, and
// stays a pending member of that parent's cancelled batch. It is cancelled with the last parent that awaits it.

// spares reports whether a job continues although one of its parents has ended. standsIn is set if that parent has only
// published a duplicate of it. c is zero outside a cascade.
func (s *Set) spares(c cascade, seq uint64, standsIn bool) bool {
	return s.isAwaitedElsewhere(c, seq) || (standsIn && !s.hasLostPublisher(c, seq))
}

// isAwaitedElsewhere reports whether a job stands in for a duplicate that another stored job awaits.
func (s *Set) isAwaitedElsewhere(c cascade, seq uint64) bool {
	return s.anyBatch(s.joinedBy(seq), func(b *batch) bool {
		return b.holders+b.waiters > 0 && !b.cancelled() && !s.hasTag(b, tagVisited, c.root)
	})
}

// hasLostPublisher reports whether a stored job would have been cancelled with its own batches if it were not shared. A
// redrive cannot resume a member of a cancelled batch, so a cascade with a keeper leaves that running.
func (s *Set) hasLostPublisher(c cascade, seq uint64) bool {
	return s.env.Batches != nil && s.anyBatch(s.env.Batches(seq), func(b *batch) bool {
		return s.hasTag(b, tagVisited, c.root) || (b.cancelled() && c.keeper == 0)
	})
}

// isShared reports whether a job stands in for a duplicate in a batch that is not cancelled.
func (s *Set) isShared(seq uint64) bool {
	return s.anyBatch(s.joinedBy(seq), func(b *batch) bool { return !b.cancelled() })
}

// anyBatch reports whether one of the batches exists and matches.
func (s *Set) anyBatch(batches []jobs.Batch, matches func(*batch) bool) bool {
	return slices.ContainsFunc(batches, func(named jobs.Batch) bool {
		b, ok := s.readBatch(named.Name)
		return ok && matches(&b)
	})
}
