package batches

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
)

// A removal or an undo changes many jobs in several steps. In between, a batch has failed members although its waiter is
// about to be removed too, or they are about to come back. The owner therefore sets Set.Paused meanwhile: Step then does
// nothing, every new wait is left to Step, and Poll reports no failure.

// HasTasks reports whether Step has yet to decide waits, to cancel jobs, or to pass on marks.
func (s *Set) HasTasks() bool { return s.firstTask != s.nextTask }

// Orphaned reports whether a job is a member of a batch whose parent has ended, and has cancelled its descendants for good.
func (s *Set) Orphaned(seq uint64, links jobs.Links) bool {
	return slices.ContainsFunc(links.Batches, func(named jobs.Batch) bool {
		b, _ := s.readBatch(named.Name)
		tag := s.nextLink(b.id, roleTag, tagVisited)
		for ; tag&^tagValue == tagVisited; tag = s.nextLink(b.id, roleTag, tag+1) {
			if keeper, _ := s.rows.Get(s.linkKey(b.id, roleTag, tag)); len(keeper) == 0 {
				return !s.isShared(seq)
			}
		}
		return false
	})
}
